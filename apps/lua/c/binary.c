// Numbers as bytes, for `cmsgpack` and `struct`.

typedef enum { LITTLE, BIG } Order;
typedef union { double number; unsigned long bits; } Double;
typedef union { float number; unsigned bits; } Single;

// Appends an integer of this many bytes. Those beyond the eighth are zero.
static void write_integer(Buffer *out, unsigned long value, size_t size, Order order) {
    for (size_t index = 0; index < size; index++) {
        size_t place = order == BIG ? size - 1 - index : index;
        buffer_add_byte(out, place < 8 ? value >> 8 * place : 0);
    }
}

// The low 64 bits of an integer of this many bytes.
static unsigned long read_integer(const char *at, size_t size, Order order) {
    unsigned long value = 0;
    for (size_t index = 0; index < size; index++)
        value = value << 8 | (unsigned char)at[order == BIG ? index : size - 1 - index];
    return value;
}

INLINE long with_sign(unsigned long value, size_t size) {
    int unused = BETWEEN(size, 1, 7) ? 64 - 8 * size : 0;
    return (long)(value << unused) >> unused;
}

// The bits of a computed NaN depend on the compiler, so all are taken for the one that 0/0 has on x86-64.
INLINE double canonical(double number) { return number == number ? number : (Double){.bits = 0xFFF8UL << 48}.number; }

// Appends a floating-point number of 4 or 8 bytes.
static void write_float(Buffer *out, double number, size_t size, Order order) {
    number = canonical(number);
    write_integer(out, size == 4 ? (Single){number}.bits : (Double){number}.bits, size, order);
}

static double read_float(const char *at, size_t size, Order order) {
    unsigned long bits = read_integer(at, size, order);
    return canonical(size == 4 ? (Single){.bits = bits}.number : (Double){.bits = bits}.number);
}
