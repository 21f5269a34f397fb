// The library `struct`, with the formats that it has in Redis on x86-64.

enum { INTEGER_BYTES_MAX = 32, NATIVE_ALIGNMENT = 8 };

// A format that is being read, and its current field.
typedef struct {
    lua_State *L;
    const char *at;
    Order order;
    size_t alignment;
    bool skips_unknown; // Whether unknown letters and digits are ignored, as by `size` in Redis.
    char letter;
    size_t size; // 0 for a string whose size depends on the data.
} Format;

static Format start_format(lua_State *L) { return (Format){L, luaL_checkstring(L, 1), LITTLE, 1}; }

// The number that follows a letter, if there is one.
static int format_count(Format *format, int otherwise) {
    if (!isdigit(*format->at)) return otherwise;
    long count = 0;
    for (; isdigit(*format->at); format->at++) {
        count = count * 10 + (*format->at - '0');
        if (count > INT_MAX) luaL_error(format->L, "integral size overflow");
    }
    return count;
}

// Moves to the next field, and obeys the options before it. Returns false at the end.
static bool next_field(Format *format) {
    lua_State *L = format->L;
    while ((format->letter = *format->at++)) {
        switch (format->letter) {
        case 's': format->size = 0; return true;
        case 'b': case 'B': case 'x': format->size = 1; return true;
        case 'h': case 'H': format->size = 2; return true;
        case 'f': format->size = 4; return true;
        case 'l': case 'L': case 'T': case 'd': format->size = 8; return true;
        case 'c': format->size = format_count(format, 1); return true;
        case 'i': case 'I':
            format->size = format_count(format, 4);
            if (format->size > INTEGER_BYTES_MAX)
                luaL_error(L, "integral size %d is larger than limit of %d", (int)format->size, INTEGER_BYTES_MAX);
            return true;
        case '<': format->order = LITTLE; break;
        case '>': format->order = BIG; break;
        case '!':
            format->alignment = format_count(format, NATIVE_ALIGNMENT);
            if (!format->alignment || format->alignment & (format->alignment - 1))
                luaL_error(L, "alignment %d is not a power of 2", (int)format->alignment);
            break;
        case ' ': break;
        default:
            if (format->skips_unknown && isalnum(format->letter)) break;
            luaL_argerror(L, 1, lua_pushfstring(L, "invalid format option '%c'", format->letter));
        }
    }
    return false;
}

// The number of bytes to skip before the field, if it would start at this offset.
static size_t padding(const Format *format, size_t offset) {
    if (!format->size || format->letter == 'c') return 0;
    size_t unit = format->size < format->alignment ? format->size : format->alignment;
    return (unit - (offset & (unit - 1))) & (unit - 1);
}

// Out of range, these are the results of x86-64, as in Redis.
static unsigned long to_bits(double number) {
    return number >= 0x1p63 ? to_long(number - 0x1p63) ^ LONG_MIN : to_long(number);
}

static void pack_text(const Format *format, Buffer *out, int argument) {
    size_t size;
    const char *text = luaL_checklstring(format->L, argument, &size);
    luaL_argcheck(format->L, size >= format->size, argument + 1, "string too short"); // Redis counts so too.
    buffer_add(out, text, format->size ? format->size : size);
    if (format->letter == 's') buffer_add_byte(out, 0);
}

static int struct_pack(lua_State *L) {
    Format format = start_format(L);
    Buffer out;
    buffer_start(L, &out);
    lua_pushnil(L); // The error for a missing argument speaks of nil.
    for (int argument = 2; next_field(&format);) {
        write_integer(&out, 0, padding(&format, out.size), LITTLE);
        switch (format.letter) {
        case 'x': buffer_add_byte(&out, 0); break;
        case 'c': case 's': pack_text(&format, &out, argument++); break;
        case 'f': case 'd': write_float(&out, luaL_checknumber(L, argument++), format.size, format.order); break;
        default: write_integer(&out, to_bits(luaL_checknumber(L, argument++)), format.size, format.order);
        }
    }
    buffer_push(&out);
    return 1;
}

static void check_within(lua_State *L, size_t offset, size_t size, size_t end) {
    luaL_argcheck(L, size <= end && offset <= end - size, 2, "data string too short");
}

// Pushes the field at this offset, and returns its size. `c0` replaces the result before it, which is its size.
static size_t unpack_field(const Format *format, const char *data, size_t offset, size_t end, bool has_result) {
    lua_State *L = format->L;
    const char *at = data + offset;
    size_t size = format->size;
    switch (format->letter) {
    case 'x': return size;
    case 'f': case 'd': lua_pushnumber(L, read_float(at, size, format->order)); return size;
    case 's': {
        const char *zero = memchr(at, 0, end - offset);
        if (!zero) luaL_error(L, "unfinished string in data");
        lua_pushlstring(L, at, zero - at);
        return zero - at + 1;
    }
    case 'c':
        if (!size) {
            if (!has_result || !lua_isnumber(L, -1)) luaL_error(L, "format 'c0' needs a previous size");
            size = to_bits(lua_tonumber(L, -1));
            lua_pop(L, 1);
            check_within(L, offset, size, end);
        }
        lua_pushlstring(L, at, size);
        return size;
    default: {
        unsigned long value = read_integer(at, size, format->order);
        lua_pushnumber(L, islower(format->letter) ? (double)with_sign(value, size) : (double)value);
        return size;
    }
    }
}

// The last result is the position after the fields.
static int struct_unpack(lua_State *L) {
    Format format = start_format(L);
    size_t end;
    const char *data = luaL_checklstring(L, 2, &end);
    size_t offset = luaL_optinteger(L, 3, 1);
    luaL_argcheck(L, offset-- != 0, 3, "offset must be 1 or greater");
    int arguments = lua_gettop(L);
    if (*format.at) check_within(L, offset, 0, end);
    while (next_field(&format)) {
        offset += padding(&format, offset);
        check_within(L, offset, format.size, end);
        luaL_checkstack(L, 2, "too many results");
        offset += unpack_field(&format, data, offset, end, lua_gettop(L) > arguments);
    }
    lua_pushinteger(L, offset + 1);
    return lua_gettop(L) - arguments;
}

static int struct_size(lua_State *L) {
    Format format = start_format(L);
    format.skips_unknown = true;
    size_t size = 0;
    while (next_field(&format)) {
        luaL_argcheck(L, format.letter != 's', 1, "option 's' has no fixed size");
        luaL_argcheck(L, format.letter != 'c' || format.size, 1, "option 'c0' has no fixed size");
        size += padding(&format, size) + format.size;
    }
    return push_number(L, size);
}

static void open_struct(lua_State *L) {
    static const luaL_Reg functions[] = {{"pack", struct_pack}, {"unpack", struct_unpack}, {"size", struct_size}, {}};
    luaL_register(L, "struct", functions);
}
