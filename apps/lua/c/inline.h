// Which of Lua's functions are inlined. That changes no count of steps, only the time that a step takes: under
// emulation, each return and each jump to another page takes as long as twenty other instructions.

INLINE TValue *index2adr(lua_State *L, int index);
INLINE const TValue *luaH_getstr(Table *table, TString *key);
INLINE const TValue *luaH_getnum(Table *table, int key);
INLINE const TValue *luaH_get(Table *table, const TValue *key);
INLINE void *luaM_realloc_(lua_State *L, void *block, size_t old_size, size_t size);
INLINE int lua_gettop(lua_State *L);
INLINE void lua_settop(lua_State *L, int index);
INLINE int lua_type(lua_State *L, int index);
INLINE void lua_pushnil(lua_State *L);
INLINE void lua_pushnumber(lua_State *L, lua_Number number);
INLINE void lua_pushinteger(lua_State *L, lua_Integer number);
INLINE void luaC_link(lua_State *L, GCObject *object, lu_byte type);
INLINE int luaO_rawequalObj(const TValue *one, const TValue *other);

// On its own, the loop of the interpreter starts a page, so few of its jumps leave one.
__attribute__((noinline)) static void luaV_execute(lua_State *L, int calls);
