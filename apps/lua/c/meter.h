// The state of a run, and its steps.

#define INLINE __attribute__((always_inline)) static inline

static PER_THREAD struct Run {
    Job job;
    size_t read_only; // Tables below this offset cannot be changed.
    int depth;        // Of patterns, JSON and MessagePack together: an error handler runs on top of their frames.
    Status status;
    void **exit;
} run;

// The first edition must count what release 0.3.0 counted. So whatever the second one adds stays out of its
// way, and takes no step there: a condition is free, but a loop or a `return` is not.
#define IS_SECOND (run.job.edition == SECOND)

// The builtin must not be in the same function as its __builtin_setjmp.
__attribute__((noinline, noreturn)) static void jump(void **target) { __builtin_longjmp(target, 1); }

// Ends the run, past every pcall. The state may be inconsistent then, but it is never used again.
__attribute__((noinline, noreturn, cold)) static void stop(Status status) {
    run.status = status;
    jump(run.exit);
}

INLINE void charge(long steps) {
    if ((run.job.steps -= steps) < 0) stop(NO_STEPS);
}

// Charges what the first edition has counted too low, by the time that it takes under emulation.
#define surcharge(steps) charge(IS_SECOND ? (steps) : 0)
#define copy_steps(size) (1 + (IS_SECOND ? (size) / 64 : (size) / 32))

// Stands for an address wherever a script could notice it. Only cjson.null is outside the arena.
INLINE unsigned offset_of(const void *object) { return object ? (const char *)object - run.job.arena : 0; }
