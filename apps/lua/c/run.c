// The global environment, and the entry points.

static const char *match(MatchState *state, const char *text, const char *pattern) {
    if (++run.depth > LIBRARY_DEPTH_MAX) luaL_error(state->L, "pattern too complex");
    const char *end = match_unchecked(state, text, pattern);
    run.depth--;
    return end;
}

// An error skips the ends of library functions, which would have restored the depth and freed their drafts.
#define protected(call) ({ \
    Draft *draft = heap.draft; \
    int depth = run.depth, results = call; \
    run.depth = depth; \
    drop_drafts(draft); \
    results; \
})

// As in Redis, the error of a command is caught as a string.
static int base_pcall(lua_State *L) {
    int count = protected(luaB_pcall(L));
    if (!lua_toboolean(L, 1) && push_field(L, "err", LUA_TSTRING)) lua_replace(L, -2);
    return count;
}

static int base_xpcall(lua_State *L) {
    int count = protected(luaB_xpcall(L));
    return count; // A step, unless the call has thrown an error.
}

// The first edition has no collector.
static int count_garbage(lua_State *L) {
    return push_number(L, strcmp(luaL_optstring(L, 1, ""), "count") ? 0 : run.job.used / 1024.0);
}

static int missing_global(lua_State *L) {
    return luaL_error(L, "Script attempted to access nonexistent global variable '%s'", luaL_checkstring(L, 2));
}

static void open_base(lua_State *L) {
    static const luaL_Reg functions[] = {
        {"assert", luaB_assert}, {"collectgarbage", count_garbage}, {"error", luaB_error},
        {"getmetatable", luaB_getmetatable}, {"loadstring", luaB_loadstring}, {"next", luaB_next},
        {"pcall", base_pcall}, {"rawequal", luaB_rawequal}, {"rawget", luaB_rawget}, {"rawset", luaB_rawset},
        {"select", luaB_select}, {"setmetatable", luaB_setmetatable}, {"tonumber", luaB_tonumber},
        {"tostring", luaB_tostring}, {"type", luaB_type}, {"unpack", luaB_unpack}, {"xpcall", base_xpcall}, {}};
    lua_pushvalue(L, LUA_GLOBALSINDEX);
    lua_setglobal(L, "_G");
    luaL_register(L, "_G", functions);
    auxopen(L, "ipairs", luaB_ipairs, ipairsaux);
    auxopen(L, "pairs", luaB_pairs, luaB_next);
    lua_pushliteral(L, LUA_VERSION);
    lua_setglobal(L, "_VERSION");
    lua_pushcfunction(L, missing_global);
    wrap(L, "__index");
    lua_setmetatable(L, LUA_GLOBALSINDEX);
}

// The state is the first block of the arena.
#define STATE ((lua_State *)run.job.arena)

static Status prepare(void) {
    lua_State *L = lua_newstate(allocate, NULL);
    luaS_resize(L, 256);
    open_base(L);
    luaopen_string(L);
    luaopen_table(L);
    open_math(L);
    open_bit(L);
    open_json(L);
    open_redis(L);
    if (IS_SECOND) {
        lua_register(L, "collectgarbage", base_collectgarbage);
        open_msgpack(L);
        open_struct(L);
    }
    lua_settop(L, 0);
    return DONE;
}

// Turns an error into its text, a zero and its place. Rust puts the script's digest between them.
static int describe_error(lua_State *L) {
    if (!lua_istable(L, 1)) {
        luaB_tostring(L);
        lua_pushfstring(L, "ERR %s", lua_tostring(L, -1));
    } else {
        lua_pushstring(L, push_field(L, "err", LUA_TSTRING) ? lua_tostring(L, -1) : "ERR unknown error");
    }
    lua_Debug place;
    for (int level = 1; lua_getstack(L, level, &place); level++) {
        lua_getinfo(L, "Sl", &place);
        if (level == 1 && *place.what == 'C') continue;
        lua_pushlstring(L, "", 1);
        lua_pushfstring(L, "%s:%d", place.source, place.currentline);
        lua_concat(L, 3);
        break;
    }
    return 1;
}

static Status compile(void) {
    lua_State *L = STATE;
    charge(run.job.source_size);
    if (luaL_loadbuffer(L, run.job.source, run.job.source_size, "@user_script") == 0) return DONE;
    lua_pushfstring(L, "ERR Error compiling script (new function): %s", lua_tostring(L, -1));
    emit_text(L, BULK);
    return FAILED;
}

static void set_input(lua_State *L, const char *name, int list) {
    Item item;
    lua_newtable(L);
    for (int index = 0; (item = script_input(run.job.exchange, list, index)).kind == BULK; index++) {
        lua_pushlstring(L, item.data, item.number);
        lua_rawseti(L, -2, index + 1);
    }
    lua_setglobal(L, name);
}

static Status evaluate(void) {
    lua_State *L = STATE;
    size_t prepared = run.job.used;
    charge(500); // Rust has restored the arena.
    lua_pushcfunction(L, describe_error);
    if (compile() == FAILED) return FAILED;
    set_input(L, "KEYS", 0);
    set_input(L, "ARGV", 1);
    run.read_only = prepared;
    int error = lua_pcall(L, 0, 1, 1);
    if (error == LUA_ERRERR) lua_pushliteral(L, "ERR error in error handling");
    reply(L, 0);
    return error ? FAILED : DONE;
}

#undef return

__attribute__((noinline)) static void attempt(Status (*task)(void)) {
    void *target[5];
    run.exit = target;
    if (__builtin_setjmp(target) == 0) run.status = task();
}

static Status enter(Job *job, Status (*task)(void)) {
    struct Run outer = run; // A command may use another engine.
    struct Heap outer_heap = heap;
    run = (struct Run){*job};
    open_heap(IS_SECOND && task != prepare);
    attempt(task);
    *job = run.job;
    Status status = job->steps < 0 ? NO_STEPS : run.status;
    run = outer;
    heap = outer_heap;
    return status;
}

Status script_prepare(Job *job) { return enter(job, prepare); }
Status script_compile(Job *job) { return enter(job, compile); }
Status script_evaluate(Job *job) { return enter(job, evaluate); }
