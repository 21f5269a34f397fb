// The library `cmsgpack`. Like that of Redis, it knows neither the binary nor the extension types.

// The first bytes of values. The short forms contain a length. A longer length follows the byte, and each
// further code of a kind doubles its size.
enum {
    SHORT_MAP = 0x80, SHORT_ARRAY = 0x90, SHORT_STRING = 0xA0, PACKED_NIL = 0xC0, PACKED_FALSE = 0xC2, PACKED_TRUE,
    FLOAT_32 = 0xCA, FLOAT_64, UNSIGNED_8, SIGNED_8 = 0xD0, STRING_8 = 0xD9, ARRAY_16 = 0xDC, MAP_16 = 0xDE,
    SHORT_NEGATIVE = 0xE0
};

// As in Redis, tables below so many others are packed as nil. That also ends cycles.
enum { PACKED_DEPTH_MAX = 16 };

// Writes a value in the first form that holds `magnitude`. The form `code` has `size` bytes.
static void pack_sized(Buffer *out, int code, size_t size, unsigned long magnitude, unsigned long value) {
    for (; size < 8 && magnitude >> 8 * size; size *= 2) code++;
    buffer_add_byte(out, code);
    write_integer(out, value, size, BIG);
}

static void pack_number(Buffer *out, double number) {
    long whole = to_long(number);
    if (whole != number) {
        bool is_single = (float)number == number;
        buffer_add_byte(out, is_single ? FLOAT_32 : FLOAT_64);
        write_float(out, number, is_single ? 4 : 8, BIG);
    } else if (whole >= -32 && whole < 128) {
        buffer_add_byte(out, whole);
    } else if (whole > 0) {
        pack_sized(out, UNSIGNED_8, 1, whole, whole);
    } else {
        pack_sized(out, SIGNED_8, 1, ~(unsigned long)whole << 1, whole);
    }
}

static void pack_value(lua_State *L, Buffer *out, int depth);

// A table is an array if its keys are the numbers from 1 to their count.
static void pack_table(lua_State *L, Buffer *out, int depth) {
    luaL_checkstack(L, 4, "too many values to pack");
    double highest = 0;
    int count = 0;
    for (lua_pushnil(L); lua_next(L, -2); lua_pop(L, 1), count++) {
        double key = lua_type(L, -2) == LUA_TNUMBER ? lua_tonumber(L, -2) : 0;
        if (key < 1 || key != to_long(key)) key = HUGE_VAL;
        if (key > highest) highest = key;
    }
    bool is_array = highest == count;
    if (count < 16) buffer_add_byte(out, (is_array ? SHORT_ARRAY : SHORT_MAP) | count);
    else pack_sized(out, is_array ? ARRAY_16 : MAP_16, 2, count, count);
    if (is_array) {
        for (int index = 1; index <= count; index++) {
            lua_rawgeti(L, -1, index);
            pack_value(L, out, depth + 1);
        }
        return;
    }
    for (lua_pushnil(L); lua_next(L, -2); count--) {
        lua_pushvalue(L, -2);
        pack_value(L, out, depth + 1);
        pack_value(L, out, depth + 1);
    }
    // The buffer may have started a collection.
    if (count) luaL_error(L, "A weak table has changed while it was packed.");
}

// Pops a value, and writes it.
static void pack_value(lua_State *L, Buffer *out, int depth) {
    int type = lua_type(L, -1);
    if (type == LUA_TSTRING) {
        size_t size;
        const char *text = lua_tolstring(L, -1, &size);
        if (size < 32) buffer_add_byte(out, SHORT_STRING | size);
        else pack_sized(out, STRING_8, 1, size, size);
        buffer_add(out, text, size);
    } else if (type == LUA_TNUMBER) {
        pack_number(out, lua_tonumber(L, -1));
    } else if (type == LUA_TBOOLEAN) {
        buffer_add_byte(out, lua_toboolean(L, -1) ? PACKED_TRUE : PACKED_FALSE);
    } else if (type == LUA_TTABLE && depth < PACKED_DEPTH_MAX) {
        pack_table(L, out, depth);
    } else {
        buffer_add_byte(out, PACKED_NIL);
    }
    lua_pop(L, 1);
}

static int msgpack_pack(lua_State *L) {
    int count = lua_gettop(L);
    luaL_argcheck(L, count > 0, 0, "MessagePack pack needs input.");
    Buffer out;
    buffer_start(L, &out);
    for (int index = 1; index <= count; index++) {
        lua_pushvalue(L, index);
        pack_value(L, &out, 0);
    }
    buffer_push(&out);
    return 1;
}

typedef struct { lua_State *L; const char *at, *end; } Unpacker;

// Moves past so many bytes, and returns them.
static const char *unpack_bytes(Unpacker *in, size_t size) {
    if (size > (size_t)(in->end - in->at)) luaL_error(in->L, "Missing bytes in input.");
    in->at += size;
    return in->at - size;
}

static unsigned long unpack_integer(Unpacker *in, size_t size) { return read_integer(unpack_bytes(in, size), size, BIG); }

static void unpack_string(Unpacker *in, size_t size) { lua_pushlstring(in->L, unpack_bytes(in, size), size); }

static void unpack_value(Unpacker *in);

// The table grows with the elements that arrive, because the count may be a lie.
static void unpack_table(Unpacker *in, size_t count, bool is_array) {
    if (++run.depth > LIBRARY_DEPTH_MAX) luaL_error(in->L, "Too many nested tables in input.");
    lua_newtable(in->L);
    for (size_t index = 1; index <= count; index++) {
        if (is_array) lua_pushinteger(in->L, index);
        else unpack_value(in);
        unpack_value(in);
        lua_rawset(in->L, -3);
    }
    run.depth--;
}

static void unpack_value(Unpacker *in) {
    lua_State *L = in->L;
    charge(3); // Its returns are far jumps.
    luaL_checkstack(L, 3, "too many return values at once; use unpack_one or unpack_limit instead.");
    int code = (unsigned char)*unpack_bytes(in, 1);
    if (code < SHORT_MAP || code >= SHORT_NEGATIVE) lua_pushinteger(L, (signed char)code);
    else if (code < SHORT_STRING) unpack_table(in, code & 15, code >= SHORT_ARRAY);
    else if (code < PACKED_NIL) unpack_string(in, code & 31);
    else if (code == PACKED_NIL) lua_pushnil(L);
    else if (code == PACKED_FALSE || code == PACKED_TRUE) lua_pushboolean(L, code == PACKED_TRUE);
    else if (code == FLOAT_32 || code == FLOAT_64) {
        size_t size = code == FLOAT_32 ? 4 : 8;
        lua_pushnumber(L, read_float(unpack_bytes(in, size), size, BIG));
    } else if (BETWEEN(code, UNSIGNED_8, SIGNED_8 + 3)) {
        // As in Redis, unsigned integers from 2^63 on become negative.
        size_t size = 1 << (code & 3);
        long value = unpack_integer(in, size);
        lua_pushinteger(L, code < SIGNED_8 ? value : with_sign(value, size));
    } else if (code >= ARRAY_16) unpack_table(in, unpack_integer(in, 2 << (code & 1)), code < MAP_16);
    else if (code >= STRING_8) unpack_string(in, unpack_integer(in, 1 << (code - STRING_8)));
    else luaL_error(L, "Bad data format in input.");
}

// With a limit or an offset, the first result is the next offset, or -1 at the end.
static int msgpack_unpack(lua_State *L) {
    enum { ALL, ONE, LIMITED } function = member(L);
    int limit = function == LIMITED ? luaL_checkint(L, 2) : function == ONE;
    int offset = function == ALL ? 0 : luaL_optint(L, function == ONE ? 2 : 3, 0);
    size_t size;
    const char *text = luaL_checklstring(L, 1, &size);
    if (offset < 0 || limit < 0)
        return luaL_error(L, "Invalid request to unpack with offset of %d and limit of %d.", offset, limit);
    if (offset > size) return luaL_error(L, "Start offset %d greater than input length %d.", offset, (int)size);
    bool is_all = !limit && !offset;
    Unpacker in = {L, text + offset, text + size};
    int count = 0;
    lua_settop(L, 2); // The second slot is for the next offset.
    for (; in.at < in.end && (is_all || count < limit); count++) unpack_value(&in);
    if (is_all) return count;
    setnvalue(L->base + 1, in.at == in.end ? -1 : in.at - text);
    return count + 1;
}

static void open_msgpack(lua_State *L) {
    static const luaL_Reg functions[] = {{"pack", msgpack_pack}, {}};
    luaL_register(L, "cmsgpack", functions);
    register_family(L, msgpack_unpack, "unpack unpack_one unpack_limit");
}
