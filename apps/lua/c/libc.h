// The part of the C library that Lua uses. Hosts use it too: theirs has locales, and counts no steps.

#define CHAR_BIT 8
#define UCHAR_MAX 255
#define SHRT_MAX 32767
#define INT_MAX 2147483647
#define LONG_MIN (-__LONG_MAX__ - 1)
#define HUGE_VAL __builtin_inf()

// Only functions that are left out use these.
typedef struct FILE FILE;
extern FILE *stdin, *stdout, *stderr, *fopen(), *freopen();
extern int errno, feof(), ferror(), fclose(), getc(), ungetc(), fputs(), fprintf(), fread();
extern char *strerror(), *strstr(), *realloc();
extern void free();
enum { EOF = -1, BUFSIZ = 1 };

// Lua exits after an error outside of every protected call, which only a lack of memory can cause.
#define exit(status) stop(NO_MEMORY)
struct lconv { char *decimal_point; };
#define localeconv() NULL

// Lua passes no arguments with side effects to these.
#define BETWEEN(c, first, last) ((unsigned)(c) - (first) <= (last) - (first))
#define isdigit(c) BETWEEN(c, '0', '9')
#define islower(c) BETWEEN(c, 'a', 'z')
#define isupper(c) BETWEEN(c, 'A', 'Z')
#define isalpha(c) islower((c) | 32)
#define isalnum(c) (isalpha(c) || isdigit(c))
#define isxdigit(c) (isdigit(c) || BETWEEN((c) | 32, 'a', 'f'))
#define isspace(c) ((c) == ' ' || BETWEEN(c, '\t', '\r'))
#define iscntrl(c) ((c) == 127 || BETWEEN(c, 0, 31))
#define ispunct(c) (BETWEEN(c, '!', '~') && !isalnum(c))
#define tolower(c) (isupper(c) ? (c) + 32 : (c))
#define toupper(c) (islower(c) ? (c) - 32 : (c))
#define abs(x) __builtin_abs(x)
#define memcpy(to, from, size) (charge(copy_steps(size)), __builtin_memcpy(to, from, size))
#define memcmp(a, b, size) (charge(1 + (size) / 16), __builtin_memcmp(a, b, size))

static size_t strlen(const char *text) {
    size_t size = 0;
    while (text[size]) size++;
    return size;
}

static const void *memchr(const char *data, char wanted, size_t size) {
    for (; size; size--, data++)
        if (*data == wanted) return data;
    return NULL;
}

static const char *strchr(const char *text, char wanted) {
    for (; *text != wanted; text++)
        if (!*text) return NULL;
    return text;
}

static size_t strcspn(const char *text, const char *set) {
    size_t size = 0;
    while (!strchr(set, text[size])) size++;
    return size;
}

static const char *strpbrk(const char *text, const char *set) {
    text += strcspn(text, set);
    return *text ? text : NULL;
}

static int strcmp(const char *a, const char *b) {
    while (*a && *a == *b) a++, b++;
    return (unsigned char)*a - (unsigned char)*b;
}

static void strncpy(char *to, const char *from, size_t size) {
    while (size--) *to++ = *from ? *from++ : 0;
}

static void strncat(char *to, const char *from, size_t size) {
    for (to += strlen(to); size && *from; size--) *to++ = *from++;
    *to = 0;
}

#define strcoll strcmp
#define strcat(to, from) strncat(to, from, -1)
#define strcpy(to, from) (*(to) = 0, strcat(to, from))

INLINE int digit_value(char c) { return isdigit(c) ? c - '0' : isalpha(c) ? (c | 32) - 'a' + 10 : 36; }
INLINE bool is_hexadecimal(const char *at) { return at[0] == '0' && (at[1] | 32) == 'x' && isxdigit(at[2]); }

static const char *skip_sign(const char *at, bool *is_negative) {
    while (isspace(*at)) at++;
    *is_negative = *at == '-';
    return at + (*at == '-' || *at == '+');
}

static unsigned long strtoul(const char *text, char **end, int base) {
    bool is_negative, overflows = false;
    const char *at = skip_sign(text, &is_negative);
    unsigned long value = 0;
    if (base == 16 && is_hexadecimal(at)) at += 2;
    for (*end = (char *)text; digit_value(*at) < base; *end = (char *)++at) {
        overflows |= __builtin_mul_overflow(value, base, &value);
        overflows |= __builtin_add_overflow(value, digit_value(*at), &value);
    }
    return overflows ? -1 : is_negative ? -value : value;
}

// Takes everything that may belong to a number, or nothing. Hexadecimal numbers are integers.
static double strtod(const char *text, char **end) {
    bool is_negative;
    const char *start = skip_sign(text, &is_negative), *at = start;
    double value = 0;
    if (is_hexadecimal(at)) {
        for (at += 2; isxdigit(*at); at++) value = value * 16 + digit_value(*at);
    } else {
        while (isalnum(*at) || *at == '.') at += (*at | 32) == 'e' && (at[1] == '-' || at[1] == '+') ? 2 : 1;
        long steps = script_parse(start, at - start, &value);
        if (steps < 0) at = text;
        else charge(steps);
    }
    *end = (char *)at;
    return is_negative ? -value : value;
}

// Like sprintf with one conversion, into an array.
#define format_number(out, form, number) (surcharge(20), charge(script_format(out, sizeof(out), form, number, NULL)))
#define format_text(out, form, text) charge(strlen(text) + script_format(out, sizeof(out), form, 0, text))

// Out of range, C defines no result. These are the results of x86-64, and so of Redis.
#define to_long(x) ({ double x_ = (x); __builtin_fabs(x_) < 0x1p63 ? (long)x_ : LONG_MIN; })
#define to_int(x) ({ double x_ = (x); __builtin_fabs(x_) < 0x1p31 ? (int)x_ : -INT_MAX - 1; })

static double floor(double x) {
    charge(2);
    if (x == 0 || !(__builtin_fabs(x) < 0x1p52)) return x;
    double whole = (long)x;
    return whole > x ? whole - 1 : whole;
}

static double compute(Function function, double x, double y) {
    // The reduction of a large angle, and the remainder of a large quotient, take many rounds.
    bool is_angle = function == SIN || function == COS || function == TAN;
    bool is_slow = is_angle ? __builtin_fabs(x) > 1e6 : function == FMOD && __builtin_fabs(x / y) > 0x1p64;
    charge(is_slow ? 500 : 50);
    return script_math(function, x, y);
}

#define pow(x, y) compute(POW, x, y)
