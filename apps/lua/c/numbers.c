// The libraries `math` and `bit`. Lua's own `math` checks arguments in an order that depends on the compiler.

static int push_number(lua_State *L, double number) {
    lua_pushnumber(L, number);
    return 1;
}

// Sets a field for each name: a closure that knows the position of its name.
static void register_family(lua_State *L, lua_CFunction function, const char *names) {
    for (int position = 0; *names; position++) {
        size_t size = strcspn(names, " ");
        lua_pushlstring(L, names, size);
        lua_pushinteger(L, position);
        lua_pushcclosure(L, function, 1);
        lua_rawset(L, -3);
        names += size + (names[size] == ' ');
    }
}

#define member(L) ((int)nvalue(&curr_func(L)->c.upvalue[0]))

static int math_computed(lua_State *L) {
    Function function = member(L);
    double x = luaL_checknumber(L, 1);
    if (function != MANTISSA) return push_number(L, compute(function, x, function < ATAN2 ? 0 : luaL_checknumber(L, 2)));
    lua_pushnumber(L, compute(MANTISSA, x, 0));
    return 1 + push_number(L, compute(EXPONENT, x, 0));
}

static const double PI = 3.141592653589793;

static int math_simple(lua_State *L) {
    enum { ABS, CEIL, FLOOR, DEG, RAD, MODF, MIN, MAX } function = member(L);
    double x = luaL_checknumber(L, 1);
    switch (function) {
    case ABS: return push_number(L, __builtin_fabs(x));
    case CEIL: return push_number(L, -floor(-x));
    case FLOOR: return push_number(L, floor(x));
    case DEG: return push_number(L, x / (PI / 180));
    case RAD: return push_number(L, x * (PI / 180));
    case MODF: {
        double whole = x < 0 ? -floor(-x) : floor(x);
        lua_pushnumber(L, whole);
        return 1 + push_number(L, x == whole ? __builtin_copysign(0, x) : x - whole);
    }
    default:
        for (int index = 2; index <= lua_gettop(L); index++) {
            double y = luaL_checknumber(L, index);
            if (function == MIN ? y < x : y > x) x = y;
        }
        return push_number(L, x);
    }
}

// POSIX's lrand48, so that a seed gives the same numbers as in Redis.
static int math_random(lua_State *L) {
    run.job.random = run.job.random * 0x5DEECE66D + 11;
    double fraction = (double)((run.job.random >> 17 & INT_MAX) % INT_MAX) / INT_MAX;
    int count = lua_gettop(L);
    if (count == 0) return push_number(L, fraction);
    if (count > 2) return luaL_error(L, "wrong number of arguments");
    double low = count == 2 ? luaL_checkint(L, 1) : 1;
    double high = luaL_checkint(L, count);
    luaL_argcheck(L, low <= high, count, "interval is empty");
    return push_number(L, low + floor(fraction * (high - low + 1)));
}

static int math_randomseed(lua_State *L) {
    run.job.random = (unsigned long)luaL_checkint(L, 1) << 16 | 0x330E;
    return 0;
}

static void set_number(lua_State *L, const char *name, double number) {
    lua_pushnumber(L, number);
    lua_setfield(L, -2, name);
}

static void open_math(lua_State *L) {
    static const luaL_Reg functions[] = {{"random", math_random}, {"randomseed", math_randomseed}, {}};
    luaL_register(L, "math", functions);
    register_family(L, math_computed, "acos asin atan cos cosh exp log log10 sin sinh sqrt tan tanh atan2 fmod ldexp pow frexp");
    register_family(L, math_simple, "abs ceil floor deg rad modf min max");
    lua_getfield(L, -1, "fmod");
    lua_setfield(L, -2, "mod");
    set_number(L, "pi", PI);
    set_number(L, "huge", HUGE_VAL);
}

// The low 32 bits of the nearest integer.
static unsigned check_bits(lua_State *L, int index) { return to_long(luaL_checknumber(L, index) + 0x1.8p52); }

static int bit_operation(lua_State *L) {
    enum { TOBIT, NOT, SWAP, AND, OR, XOR, LEFT, RIGHT, SIGNED_RIGHT, ROL, ROR } function = member(L);
    unsigned x = check_bits(L, 1);
    unsigned shift = function >= LEFT ? check_bits(L, 2) & 31 : 0;
    switch (function) {
    case TOBIT: break;
    case NOT: x = ~x; break;
    case SWAP: x = __builtin_bswap32(x); break;
    case LEFT: x <<= shift; break;
    case RIGHT: x >>= shift; break;
    case SIGNED_RIGHT: x = (int)x >> shift; break;
    case ROL: x = x << shift | x >> (-shift & 31); break;
    case ROR: x = x >> shift | x << (-shift & 31); break;
    default:
        for (int index = lua_gettop(L); index > 1; index--) {
            unsigned y = check_bits(L, index);
            x = function == AND ? x & y : function == OR ? x | y : x ^ y;
        }
    }
    return push_number(L, (int)x);
}

static int bit_tohex(lua_State *L) {
    unsigned x = check_bits(L, 1);
    int wanted = lua_isnone(L, 2) ? 8 : check_bits(L, 2);
    char digits[9];
    format_number(digits, wanted < 0 ? "%08X" : "%08x", x);
    lua_pushstring(L, wanted < -8 || wanted > 8 ? digits : digits + 8 - abs(wanted));
    return 1;
}

static void open_bit(lua_State *L) {
    static const luaL_Reg functions[] = {{"tohex", bit_tohex}, {}};
    luaL_register(L, "bit", functions);
    register_family(L, bit_operation, "tobit bnot bswap band bor bxor lshift rshift arshift rol ror");
}
