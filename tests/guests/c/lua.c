// Runs a script in the Lua interpreter: a large switch, indirect calls and a garbage collector.
#include <lauxlib.h>
#include <lualib.h>

static const char script[] =
    "local function tree(depth) return depth == 0 and {} or {tree(depth - 1), tree(depth - 1)} end\n"
    "local function size(node) return node[1] and 1 + size(node[1]) + size(node[2]) or 1 end\n"
    "local nodes, words, counts, sum = 0, {}, {}, 0\n"
    "for _ = 1, 12 do nodes = nodes + size(tree(11)) end\n"
    "for index = 1, 12000 do words[index] = string.format('w%x', index * 7919 % 5003) end\n"
    "table.sort(words)\n"
    "for word in table.concat(words, ' '):gmatch('%w+') do counts[word] = (counts[word] or 0) + 1 end\n"
    "for index = 1, 300000 do sum = (sum * 31 + index) % 1000003 end\n"
    "print(nodes, words[6000], counts.w10, sum)\n";

int main(void) {
    lua_State *state = luaL_newstate();
    luaL_requiref(state, LUA_GNAME, luaopen_base, 1);
    luaL_requiref(state, LUA_STRLIBNAME, luaopen_string, 1);
    luaL_requiref(state, LUA_TABLIBNAME, luaopen_table, 1);
    return luaL_dostring(state, script);
}
