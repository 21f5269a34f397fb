// The allocators of the arena. Their choices depend on nothing but the script, so its offsets do not either.
//
// The first edition, and the prepared state of both, put each block behind the last one. Above the prepared
// state, the second edition has a heap with boundary tags, and a list of free blocks for each class of sizes.
//
//     block in use:   tag  data …
//     free block:     tag  next  previous  …  size          Each of these has 4 bytes.
//
// A block is named by the offset of its tag. No free block touches another one, or the unused end of the arena.

enum { TAG = 4, BLOCK_MIN = 16, CLASSES = 64 };
// A tag is the size of its block, which is a multiple of 8, and these flags.
enum { IS_FREE = 1, FOLLOWS_FREE = 2, FLAGS = 7 };
// The least that a script may allocate between two collections: while there is room, and when there is little.
enum { PAUSE_BYTES = 256 * 1024, PAUSE_MIN_BYTES = 16 * 1024 };

// A text that is being built, with room for the header that makes it a string.
typedef struct Draft {
    struct Draft *outer;
    char unused[16], text[];
} Draft;

static PER_THREAD struct Heap {
    size_t start;            // The end of the prepared state; 0 if there is no heap.
    size_t bytes;            // In use, including the prepared state.
    size_t collect_at;       // So many bytes in use start a collection.
    unsigned long classes;   // A bit for each list that has a block.
    unsigned lists[CLASSES]; // The first free block of each class, or 0.
    Draft *draft;            // The innermost draft.
    const char *finished;    // The text of the draft that is becoming a string.
} heap;

#define word_at(offset) (*(unsigned *)(run.job.arena + (offset)))
#define size_at(block) (word_at(block) & ~FLAGS)
#define next_of(block) word_at((block) + 4)
#define previous_of(block) word_at((block) + 8)

INLINE size_t aligned(size_t size) { return (size + 7) & ~(size_t)7; }
INLINE size_t block_size(size_t size) { return size + TAG < BLOCK_MIN ? BLOCK_MIN : aligned(size + TAG); }

// Each size below 256 is a class. Above that, each power of two has two.
INLINE int class_of(size_t size) {
    int power = 63 - __builtin_clzl(size);
    return size < 256 ? size / 8 : 2 * power + 16 + (size >> (power - 1) & 1);
}

static void open_heap(bool is_wanted) {
    heap = (struct Heap){.collect_at = -1};
    if (!is_wanted) return;
    heap.start = heap.bytes = run.job.used;
    heap.collect_at = heap.bytes + PAUSE_BYTES;
    run.job.used += TAG; // So the data of each block is aligned.
}

INLINE void link_free(size_t block, size_t size) {
    int class = class_of(size);
    word_at(block) = size | IS_FREE;
    word_at(block + size - TAG) = size;
    word_at(block + size) |= FOLLOWS_FREE;
    next_of(block) = heap.lists[class];
    previous_of(block) = 0;
    if (heap.lists[class]) previous_of(heap.lists[class]) = block;
    heap.lists[class] = block;
    heap.classes |= 1UL << class;
}

// Takes a free block out of its list, and returns its size.
INLINE size_t unlink_free(size_t block) {
    size_t size = size_at(block), next = next_of(block), previous = previous_of(block);
    int class = class_of(size);
    if (next) previous_of(next) = previous;
    if (previous) next_of(previous) = next;
    else if (!(heap.lists[class] = next)) heap.classes &= ~(1UL << class);
    word_at(block + size) &= ~FOLLOWS_FREE;
    return size;
}

static void release(size_t block) {
    size_t size = size_at(block);
    heap.bytes -= size;
    if (word_at(block) & FOLLOWS_FREE) {
        block -= word_at(block - TAG);
        size += unlink_free(block);
    }
    size_t after = block + size;
    if (after == run.job.used) run.job.used = block;
    else link_free(block, size + (word_at(after) & IS_FREE ? unlink_free(after) : 0));
}

// The place for a block of this size, which is a free block or the unused end; 0 if there is none.
static size_t find_place(size_t size) {
    if (size > run.job.size) return 0;
    int class = class_of(size);
    size_t block = heap.lists[class];
    if (block && size_at(block) >= size) return block;
    unsigned long larger = heap.classes >> class >> 1;
    if (larger) return heap.lists[class + 1 + __builtin_ctzl(larger)];
    if (size <= run.job.size - run.job.used) return run.job.used;
    for (; block && size_at(block) < size; block = next_of(block)) charge(1);
    return block;
}

// Gives a block that is in use this size, if that is possible without moving it.
static bool fit(size_t block, size_t size) {
    size_t old = size_at(block), after = block + old, room = old;
    if (after == run.job.used) {
        if (size > run.job.size - block) return false;
        run.job.used = block + size;
    } else {
        bool can_grow = word_at(after) & IS_FREE;
        if (size > old + (can_grow ? size_at(after) : 0)) return false;
        if (can_grow) room += unlink_free(after);
        if (room - size < BLOCK_MIN) size = room;
        else link_free(block + size, room - size);
    }
    word_at(block) += size - old;
    heap.bytes += size - old;
    return true;
}

static void *take_block(size_t size) {
    size_t block = find_place(size);
    if (!block) stop(NO_MEMORY);
    if (block == run.job.used) {
        run.job.used += size;
    } else {
        size_t room = unlink_free(block);
        if (room - size < BLOCK_MIN) size = room;
        else link_free(block + size, room - size);
    }
    word_at(block) = size;
    heap.bytes += size;
    return run.job.arena + block + TAG;
}

static void *allocate_in_heap(void *data, size_t old_size, size_t size) {
    // The blocks of the prepared state have no tags. They are never reused, so they stay read-only.
    size_t block = offset_of(data) > heap.start ? offset_of(data) - TAG : 0;
    if (size > run.job.size) stop(NO_MEMORY);
    if (block && size && fit(block, block_size(size))) return data;
    void *moved = size ? take_block(block_size(size)) : NULL;
    if (moved && data) {
        size_t kept = size < old_size ? size : old_size;
        charge(copy_steps(kept));
        __builtin_memcpy(moved, data, kept);
    }
    if (block) release(block);
    return moved;
}

// Lua's `realloc`. Without a heap, only the last block can be freed, or grow in place.
static void *allocate(void *unused, void *block, size_t old_size, size_t size) {
    Job *job = &run.job;
    charge(4);
    if (heap.start) return allocate_in_heap(block, old_size, size);
    if (block && offset_of(block) + aligned(old_size) == job->used) job->used = offset_of(block);
    else if (size <= old_size) return size ? block : NULL;
    if (size > job->size - job->used) stop(NO_MEMORY);
    char *start = job->arena + job->used;
    job->used += aligned(size);
    if (block && block != start) __builtin_memcpy(start, block, old_size);
    return size ? start : NULL;
}

// Without a heap: room for a text that is about to become a string. It is valid until that has been allocated.
static char *scratch(size_t size) {
    enum { STRING_OVERHEAD = 32 };
    if (2 * size + STRING_OVERHEAD > run.job.size - run.job.used) stop(NO_MEMORY);
    return run.job.arena + run.job.size - size;
}

// Frees the drafts that were started after this one.
static void drop_drafts(Draft *kept) {
    while (heap.draft != kept) {
        Draft *draft = heap.draft;
        heap.draft = draft->outer;
        allocate(NULL, draft, 0, 0);
    }
}
