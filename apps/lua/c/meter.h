// The limits of a run: steps, and memory in an arena.

static PER_THREAD struct Run {
    Job job;
    size_t read_only; // Tables below this offset cannot be changed.
    int depth;        // Of patterns and JSON together: an error handler runs on top of their frames.
    Status status;
    void **exit;
} run;

// The builtin must not be in the same function as its __builtin_setjmp.
__attribute__((noinline, noreturn)) static void jump(void **target) { __builtin_longjmp(target, 1); }

// Ends the run, past every pcall. The state may be inconsistent then, but it is never used again.
__attribute__((noinline, noreturn, cold)) static void stop(Status status) {
    run.status = status;
    jump(run.exit);
}

__attribute__((always_inline)) static inline void charge(long steps) {
    if ((run.job.steps -= steps) < 0) stop(NO_STEPS);
}

// Stands for an address wherever a script could notice it. Only cjson.null is outside the arena.
static unsigned offset_of(const void *object) { return object ? (const char *)object - run.job.arena : 0; }

static size_t aligned(size_t size) { return (size + 7) & ~(size_t)7; }

// Only the last block can be freed, or grow in place.
static void *allocate(void *unused, void *block, size_t old_size, size_t size) {
    Job *job = &run.job;
    charge(4);
    if (block && offset_of(block) + aligned(old_size) == job->used) job->used = offset_of(block);
    else if (size <= old_size) return size ? block : NULL;
    if (size > job->size - job->used) stop(NO_MEMORY);
    char *start = job->arena + job->used;
    job->used += aligned(size);
    if (block && block != start) __builtin_memcpy(start, block, old_size);
    return size ? start : NULL;
}

// Room for a text that is about to become a string. It is valid until that string has been allocated.
static char *scratch(size_t size) {
    enum { STRING_OVERHEAD = 32 };
    if (2 * size + STRING_OVERHEAD > run.job.size - run.job.used) stop(NO_MEMORY);
    return run.job.arena + run.job.size - size;
}

// From here on, each turn of a loop and each return is a step. So no loop in the compiler, the interpreter
// or a library can be overlooked, and the count depends on the source alone, not on the C compiler.
#define while(...) while (charge(1), (__VA_ARGS__))
#define for(...) for (__VA_ARGS__) if (charge(1), 0) {} else
#define goto if (charge(1), 0) {} else goto
#define return if (run.job.steps--, 0) {} else return
