// When garbage is collected, and what Lua's source needs to know of that.
//
// A collection runs to its end at once, and only where Lua allows one. The bytes that the script has allocated
// decide when, so weak tables lose their entries at the same step on every node. Scripts cannot make userdata,
// so there are no finalizers. Without a heap, `collect_at` is out of reach.

static void collect(lua_State *L);

// From this size on, a string may fail to find a place although enough bytes are free.
enum { LARGE_MIN = 1024 };

#undef luaC_checkGC
#define luaC_checkGC(L) { if (heap.bytes >= heap.collect_at) collect(L); }

// Comes before the allocation of a string of this size.
#define make_room(L, size) { \
    if (heap.bytes + (size) >= heap.collect_at || \
        ((size) >= LARGE_MIN && heap.start && !find_place(block_size(sizeof(TString) + (size) + 1)))) \
        collect(L); \
}

// From this length on, Lua hashes only some bytes of a string. Messages that differ in little more than an ID
// would share a few chains, so the second edition also hashes all of so many bytes at each end.
enum { SAMPLED_MIN = 32, END_BYTES = 256 };

static unsigned hash_ends(const char *text, size_t size) {
    typedef struct { unsigned long words[4]; } __attribute__((packed)) Piece;
    unsigned long hash = size;
    for (size_t at = 0; at < size; at += sizeof(Piece)) {
        if (at == END_BYTES && size > 2 * END_BYTES) at = size - END_BYTES;
        const Piece *piece = (const Piece *)(text + (size - at < sizeof(Piece) ? size - sizeof(Piece) : at));
#define mix(index) hash = ((hash ^ hash >> 32) + piece->words[index]) * 0x9E3779B97F4A7C15
        mix(0), mix(1), mix(2), mix(3);
#undef mix
    }
    return hash >> 32;
}
