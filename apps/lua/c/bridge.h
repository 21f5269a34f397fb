// What C and Rust know of each other; src/bridge.rs has the same declarations.
// The Rust functions never call back, so no long jump crosses a Rust frame.

typedef enum { FIRST, SECOND } Edition;
typedef enum { DONE, FAILED, NO_STEPS, NO_MEMORY, TOO_DEEP, REFUSED } Status;
typedef enum { NIL, INTEGER, BULK, DOUBLE, STATUS, ERROR, ARRAY, MAP, SET, END } Kind;
typedef enum { ACOS, ASIN, ATAN, COS, COSH, EXP, LOG, LOG10, SIN, SINH, SQRT, TAN, TANH,
               ATAN2, FMOD, LDEXP, POW, MANTISSA, EXPONENT } Function;

// A reply, or the start of a list of them. The number is the value or the length.
typedef struct { Kind kind; long number; const char *data; } Item;

typedef struct {
    Edition edition;
    char *arena;
    size_t size, used;
    long steps;
    unsigned long random;
    const char *source;
    size_t source_size;
    void *exchange;
} Job;

_Static_assert(sizeof(long) == 8 && sizeof(void *) == 8, "sizes decide when memory runs out");

Item script_input(void *exchange, int list, size_t index);
bool script_word(void *exchange, const char *data, size_t size);
long script_call(void *exchange, long steps_left);
Item script_receive(void *exchange);
bool script_reply(void *exchange, Item item);
void script_sha1(const char *data, size_t size, char *hex);
long script_format(char *out, size_t room, const char *form, double number, const char *text);
long script_parse(const char *text, size_t size, double *number);
double script_math(Function function, double x, double y);
