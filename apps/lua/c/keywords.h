// From here on, each turn of a loop and each return is a step. So no loop in the compiler, the interpreter
// or a library can be overlooked, and the count depends on the source alone, not on the C compiler.
#define while(...) while (charge(1), (__VA_ARGS__))
#define for(...) for (__VA_ARGS__) if (charge(1), 0) {} else
#define goto if (charge(1), 0) {} else goto
#define return if (run.job.steps--, 0) {} else return
