// The library `cjson`, with the default settings of Redis.

static const char ESCAPED[] = "\"\\/\b\f\n\r\t", ESCAPES[] = "\"\\/bfnrt";

static void encode_value(lua_State *L, Buffer *out);

static void cannot_encode(lua_State *L, int index, const char *reason) {
    luaL_error(L, "Cannot serialise %s: %s", luaL_typename(L, index), reason);
}

// Pops a string or a number, and writes it in quotes.
static void encode_string(lua_State *L, Buffer *out) {
    size_t size;
    const char *at = lua_tolstring(L, -1, &size);
    buffer_add_byte(out, '"');
    for (; size; size--, at++) {
        if (!iscntrl(*at) && *at != '"' && *at != '\\' && *at != '/') {
            buffer_add_byte(out, *at);
            continue;
        }
        const char *known = memchr(ESCAPED, *at, sizeof ESCAPED - 1);
        char digits[5] = "";
        if (!known) format_number(digits, "%04x", *at);
        buffer_add_byte(out, '\\');
        buffer_add_byte(out, known ? ESCAPES[known - ESCAPED] : 'u');
        buffer_add_text(out, digits);
    }
    buffer_add_byte(out, '"');
    lua_pop(L, 1);
}

// The highest key of the table on top, or 0 unless all keys are positive integers.
static int array_length(lua_State *L) {
    double highest = 0, count = 0;
    for (lua_pushnil(L); lua_next(L, -2); lua_pop(L, 1), count++) {
        double key = lua_type(L, -2) == LUA_TNUMBER ? lua_tonumber(L, -2) : 0;
        if (key < 1 || key != floor(key)) {
            lua_pop(L, 2);
            return 0;
        }
        if (key > highest) highest = key;
    }
    if (highest > 10 && highest > 2 * count) cannot_encode(L, -1, "excessively sparse array");
    return highest;
}

static void encode_table(lua_State *L, Buffer *out) {
    if (++run.depth > LIBRARY_DEPTH_MAX || !lua_checkstack(L, 8))
        luaL_error(L, "Cannot serialise, excessive nesting (%d)", run.depth);
    int length = array_length(L);
    buffer_add_byte(out, length ? '[' : '{');
    for (int index = 1; index <= length; index++) {
        if (index > 1) buffer_add_byte(out, ',');
        lua_rawgeti(L, -1, index);
        encode_value(L, out);
    }
    if (!length) {
        lua_pushnil(L);
        for (bool is_first = true; lua_next(L, -2); is_first = false) {
            if (!is_first) buffer_add_byte(out, ',');
            if (!lua_isstring(L, -2)) cannot_encode(L, -2, "table key must be a number or string");
            lua_pushvalue(L, -2);
            encode_string(L, out);
            buffer_add_byte(out, ':');
            encode_value(L, out);
        }
    }
    buffer_add_byte(out, length ? ']' : '}');
    run.depth--;
}

// Pops a value, and writes it.
static void encode_value(lua_State *L, Buffer *out) {
    switch (lua_type(L, -1)) {
    case LUA_TSTRING: return encode_string(L, out);
    case LUA_TNUMBER:
        if (!__builtin_isfinite(nvalue(L->top - 1))) cannot_encode(L, -1, "must not be NaN or Inf");
        return buffer_add_top(out);
    case LUA_TTABLE: encode_table(L, out); break;
    case LUA_TBOOLEAN: buffer_add_text(out, lua_toboolean(L, -1) ? "true" : "false"); break;
    case LUA_TNIL:
    case LUA_TLIGHTUSERDATA: buffer_add_text(out, "null"); break;
    default: cannot_encode(L, -1, "type not supported");
    }
    lua_pop(L, 1);
}

static int json_encode(lua_State *L) {
    Buffer out;
    luaL_argcheck(L, lua_gettop(L) == 1, 1, "expected 1 argument");
    buffer_start(L, &out);
    encode_value(L, &out);
    buffer_push(&out);
    return 1;
}

// The text ends with a zero, like every string of Lua, and the decoder never moves past a zero.
typedef struct { lua_State *L; const char *start, *at; Buffer string; } Decoder;

static void decode_value(Decoder *in);

static void cannot_decode(Decoder *in, const char *expected, const char *found) {
    luaL_error(in->L, "Expected %s but found %s at character %d", expected, found, (int)(in->at - in->start) + 1);
}

static void unexpected(Decoder *in, const char *expected) {
    static const char marks[] = "{}[]:,\"0";
    static const char *const names[] = {"T_OBJ_BEGIN", "T_OBJ_END", "T_ARR_BEGIN", "T_ARR_END", "T_COLON",
                                        "T_COMMA", "T_STRING", "T_NUMBER", "T_END"};
    const char *mark = strchr(marks, isdigit(*in->at) ? '0' : *in->at);
    cannot_decode(in, expected, mark ? names[mark - marks] : "invalid token");
}

static void skip_space(Decoder *in) {
    while (*in->at == ' ' || *in->at == '\t' || *in->at == '\n' || *in->at == '\r') in->at++;
}

static bool take(Decoder *in, const char *word) {
    skip_space(in);
    const char *at = in->at;
    for (; *word; word++, at++)
        if (*at != *word) return false;
    in->at = at;
    return true;
}

// The value of \uXXXX, or -1.
static int code_unit(const char *at) {
    int unit = 0;
    if (at[0] != '\\' || at[1] != 'u') return -1;
    for (int index = 2; index < 6; index++) {
        if (!isxdigit(at[index])) return -1;
        unit = unit * 16 + digit_value(at[index]);
    }
    return unit;
}

static bool decode_unicode(Decoder *in) {
    int code = code_unit(in->at);
    if (code < 0 || BETWEEN(code, 0xDC00, 0xDFFF)) return false;
    if (BETWEEN(code, 0xD800, 0xDBFF)) {
        int low = code_unit(in->at + 6);
        if (!BETWEEN(low, 0xDC00, 0xDFFF)) return false;
        code = 0x10000 + ((code & 0x3FF) << 10 | (low & 0x3FF));
        in->at += 6;
    }
    in->at += 6;
    int more = (code >= 0x80) + (code >= 0x800) + (code >= 0x10000);
    buffer_add_byte(&in->string, "\x00\xC0\xE0\xF0"[more] | code >> 6 * more);
    while (more--) buffer_add_byte(&in->string, 0x80 | (code >> 6 * more & 0x3F));
    return true;
}

static void decode_string(Decoder *in, const char *expected) {
    in->string.size = 0;
    while (*in->at != '"') {
        if (!*in->at) cannot_decode(in, expected, "unexpected end of string");
        if (*in->at != '\\') {
            buffer_add_byte(&in->string, *in->at++);
        } else if (in->at[1] == 'u') {
            if (!decode_unicode(in)) cannot_decode(in, expected, "invalid unicode escape code");
        } else {
            const char *known = memchr(ESCAPES, in->at[1], sizeof ESCAPES - 1);
            if (!known) cannot_decode(in, expected, "invalid escape code");
            buffer_add_byte(&in->string, ESCAPED[known - ESCAPES]);
            in->at += 2;
        }
    }
    in->at++;
    lua_pushlstring(in->L, in->string.data, in->string.size);
}

static void decode_table(Decoder *in) {
    bool is_array = *in->at++ == '[';
    const char *end = is_array ? "]" : "}";
    if (++run.depth > LIBRARY_DEPTH_MAX || !lua_checkstack(in->L, 8))
        luaL_error(in->L, "Found too many nested data structures (%d) at character %d", run.depth, (int)(in->at - in->start));
    lua_newtable(in->L);
    if (take(in, end)) {
        run.depth--;
        return;
    }
    int count = 0;
    do {
        if (is_array) {
            lua_pushinteger(in->L, ++count);
        } else {
            if (!take(in, "\"")) unexpected(in, "object key string");
            decode_string(in, "object key string");
            if (!take(in, ":")) unexpected(in, "colon");
        }
        decode_value(in);
        lua_rawset(in->L, -3);
    } while (take(in, ","));
    if (!take(in, end)) unexpected(in, is_array ? "comma or array end" : "comma or object end");
    run.depth--;
}

static void decode_value(Decoder *in) {
    if (take(in, "\"")) return decode_string(in, "value");
    if (*in->at == '[' || *in->at == '{') return decode_table(in);
    if (take(in, "true")) return lua_pushboolean(in->L, true);
    if (take(in, "false")) return lua_pushboolean(in->L, false);
    if (take(in, "null")) return lua_pushlightuserdata(in->L, NULL);
    char *end;
    lua_pushnumber(in->L, strtod(in->at, &end));
    if (end == in->at && (*end == '-' || isdigit(*end))) cannot_decode(in, "value", "invalid number");
    if (end == in->at || *in->at == '.') unexpected(in, "value");
    in->at = end;
}

static int json_decode(lua_State *L) {
    luaL_argcheck(L, lua_gettop(L) == 1, 1, "expected 1 argument");
    const char *text = luaL_checkstring(L, 1);
    Decoder in = {L, text, text};
    Draft *outer = heap.draft;
    buffer_start(L, &in.string);
    decode_value(&in);
    skip_space(&in);
    if (*in.at) unexpected(&in, "the end");
    drop_drafts(outer);
    return 1;
}

static void open_json(lua_State *L) {
    static const luaL_Reg functions[] = {{"encode", json_encode}, {"decode", json_decode}, {}};
    luaL_register(L, "cjson", functions);
    lua_pushlightuserdata(L, NULL);
    lua_setfield(L, -2, "null");
}
