// The library `redis`, and the conversions between replies and Lua's values.

// Replaces the value on top by a table with that value as its one field.
static int wrap(lua_State *L, const char *field) {
    lua_createtable(L, 0, 1);
    lua_insert(L, -2);
    lua_setfield(L, -2, field);
    return 1;
}

// Pushes a field of the value on top, if that is a table and the field has this type.
static bool push_field(lua_State *L, const char *field, int type) {
    if (!lua_istable(L, -1)) return false;
    lua_pushstring(L, field);
    lua_rawget(L, -2);
    if (lua_type(L, -1) == type) return true;
    lua_pop(L, 1);
    return false;
}

static int push_error(lua_State *L, const char *text) {
    lua_pushfstring(L, "ERR %s", text);
    return wrap(L, "err");
}

static int raise_error(lua_State *L, const char *text) {
    push_error(L, text);
    return lua_error(L);
}

static void descend(lua_State *L, int depth) {
    if (depth >= REPLY_DEPTH_MAX || !lua_checkstack(L, 8)) stop(TOO_DEEP);
}

// Pushes the next part of a command's reply.
static Kind receive(lua_State *L, int depth) {
    charge(12);
    Item item = script_receive(run.job.exchange);
    if (item.kind == NIL) {
        lua_pushboolean(L, false);
    } else if (item.kind == INTEGER) {
        lua_pushnumber(L, item.number);
    } else if (item.kind == ARRAY) {
        descend(L, depth);
        charge(item.number); // So it fits an int.
        lua_createtable(L, item.number, 0);
        for (int index = 1; index <= item.number; index++) {
            receive(L, depth + 1);
            lua_rawseti(L, -2, index);
        }
    } else {
        lua_pushlstring(L, item.data, item.number);
        if (item.kind != BULK) wrap(L, item.kind == STATUS ? "ok" : "err");
    }
    return item.kind;
}

// Unlike tostring, this keeps all digits of a number.
static const char *to_word(lua_State *L, int index, char (*digits)[32], size_t *size) {
    if (lua_type(L, index) != LUA_TNUMBER) return lua_tolstring(L, index, size);
    format_number(*digits, "%.17g", lua_tonumber(L, index));
    *size = strlen(*digits);
    return *digits;
}

// Executes the arguments as a command, and pushes the reply. Returns whether that is an error.
static bool execute(lua_State *L) {
    int count = lua_gettop(L);
    if (count == 0) return push_error(L, "Please specify at least one argument for this redis lib call");
    for (int index = 1; index <= count; index++)
        if (!lua_isstring(L, index)) return push_error(L, "Lua redis lib command arguments must be strings or integers");
    for (int index = 1; index <= count; index++) {
        char digits[32];
        size_t size;
        const char *word = to_word(L, index, &digits, &size);
        charge(16 + size / 8);
        if (!script_word(run.job.exchange, word, size)) stop(REFUSED);
    }
    long steps = script_call(run.job.exchange, run.job.steps);
    if (steps < 0) stop(REFUSED);
    charge(steps);
    lua_settop(L, 0);
    return receive(L, 0) == ERROR;
}

static int redis_call(lua_State *L) { return execute(L) ? lua_error(L) : 1; }

static int redis_pcall(lua_State *L) {
    execute(L);
    return 1;
}

static void emit(Kind kind, long number, const char *data) {
    charge(16 + (data ? number / 8 : 0));
    if (!script_reply(run.job.exchange, (Item){kind, number, data})) stop(REFUSED);
}

static void emit_text(lua_State *L, Kind kind) {
    char digits[32];
    size_t size;
    const char *text = to_word(L, -1, &digits, &size);
    emit(kind, kind == BULK ? size : strlen(text), text);
}

static void reply(lua_State *L, int depth);

static void reply_list(lua_State *L, Kind kind, int depth) {
    descend(L, depth);
    emit(ARRAY, 0, NULL);
    if (kind == ARRAY) {
        for (int index = 1; lua_rawgeti(L, -1, index), !lua_isnil(L, -1); index++) reply(L, depth + 1);
    } else {
        for (lua_pushnil(L); lua_next(L, -2);) {
            lua_pushvalue(L, -2);
            reply(L, depth + 1);
            if (kind == MAP) reply(L, depth + 1);
            else lua_pop(L, 1);
        }
    }
    emit(kind == ARRAY ? END : kind, 0, NULL);
}

// Pops a value, and adds it to the script's reply.
static void reply(lua_State *L, int depth) {
    int top = lua_gettop(L), type = lua_type(L, -1);
    if (type == LUA_TSTRING) emit_text(L, BULK);
    else if (type == LUA_TNUMBER) emit(INTEGER, lua_tointeger(L, -1), NULL);
    else if (type == LUA_TBOOLEAN && lua_toboolean(L, -1)) emit(INTEGER, 1, NULL);
    else if (type != LUA_TTABLE) emit(NIL, 0, NULL);
    else if (hvalue(L->top - 1)->node == dummynode) reply_list(L, ARRAY, depth); // It has no fields.
    else if (push_field(L, "err", LUA_TSTRING)) emit_text(L, ERROR);
    else if (push_field(L, "ok", LUA_TSTRING)) emit_text(L, STATUS);
    else if (push_field(L, "double", LUA_TNUMBER)) emit_text(L, DOUBLE);
    else if (push_field(L, "big_number", LUA_TSTRING)) emit_text(L, BULK);
    else if (push_field(L, "map", LUA_TTABLE)) reply_list(L, MAP, depth);
    else reply_list(L, push_field(L, "set", LUA_TTABLE) ? SET : ARRAY, depth);
    lua_settop(L, top - 1);
}

static int redis_line_reply(lua_State *L) {
    enum { STATUS_REPLY, ERROR_REPLY } function = member(L);
    if (lua_gettop(L) != 1 || lua_type(L, 1) != LUA_TSTRING) return push_error(L, "wrong number or type of arguments");
    if (function == STATUS_REPLY) return wrap(L, "ok");
    const char *text = lua_tostring(L, 1);
    text += *text == '-';
    if (!strchr(text, ' ')) return push_error(L, text);
    lua_pushstring(L, text);
    return wrap(L, "err");
}

static int redis_sha1hex(lua_State *L) {
    if (lua_gettop(L) != 1) return raise_error(L, "wrong number of arguments");
    char hex[40];
    size_t size;
    const char *data = lua_tolstring(L, 1, &size);
    charge(150 + size);
    surcharge(size / 4);
    script_sha1(data ? data : "", size, hex);
    lua_pushlstring(L, hex, sizeof hex);
    return 1;
}

// Drops the message: every node would print it, and again whenever it replays its log.
static int redis_log(lua_State *L) {
    if (lua_gettop(L) < 2) return raise_error(L, "redis.log() requires two arguments or more.");
    if (!lua_isnumber(L, 1)) return raise_error(L, "First argument must be a number (log level).");
    return BETWEEN(lua_tointeger(L, 1), 0, 3) ? 0 : raise_error(L, "Invalid debug level.");
}

static int redis_setresp(lua_State *L) {
    if (lua_gettop(L) != 1) return raise_error(L, "redis.setresp() requires one argument.");
    return lua_tointeger(L, 1) == 2 ? 0 : raise_error(L, "RESP version must be 2.");
}

enum { REPL_ALL = 3 };

static int redis_set_repl(lua_State *L) {
    return lua_tointeger(L, 1) == REPL_ALL ? 0 : raise_error(L, "Every write is replicated. Use REPL_ALL.");
}

static int redis_replicate_commands(lua_State *L) {
    lua_pushboolean(L, true);
    return 1;
}

static void open_redis(lua_State *L) {
    static const luaL_Reg functions[] = {
        {"call", redis_call}, {"pcall", redis_pcall}, {"sha1hex", redis_sha1hex}, {"log", redis_log},
        {"setresp", redis_setresp}, {"set_repl", redis_set_repl}, {"replicate_commands", redis_replicate_commands}, {}};
    static const char *const levels[] = {"LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"};
    luaL_register(L, "redis", functions);
    register_family(L, redis_line_reply, "status_reply error_reply");
    for (int level = 0; level < 4; level++) set_number(L, levels[level], level);
    set_number(L, "REPL_ALL", REPL_ALL);
    set_number(L, "REDIS_VERSION_NUM", 0x07000F);
    lua_pushliteral(L, "7.0.15");
    lua_setfield(L, -2, "REDIS_VERSION");
}
