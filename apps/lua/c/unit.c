// Lua, its configuration and our libraries as one translation unit. Everything but the entry points in run.c
// is static, so the compiler drops what scripts cannot reach.
//
// Any edit in this folder can change the steps of a script: see docs/internals/scripts.md.

#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>

#include "bridge.h"
#include "meter.h"
#include "heap.h"
#include "keywords.h"
#include "libc.h"

#define luaall_c
#define LUA_CORE
#include "luaconf.h"

#undef LUA_API
#define LUA_API static
#undef LUAI_THROW
#define LUAI_THROW(L, handler) (charge(20), jump((handler)->b.words))
#undef LUAI_TRY
#define LUAI_TRY(L, handler, action) if (__builtin_setjmp((handler)->b.words) == 0) { action }
#undef luai_jmpbuf
#define luai_jmpbuf struct { void *words[5]; }
#undef lua_number2str
#define lua_number2str(out, number) format_number(out, LUA_NUMBER_FMT, number)
#undef lua_number2int
#define lua_number2int(out, number) ((out) = to_int(number))
#undef lua_number2integer
#define lua_number2integer(out, number) ((out) = to_long(number))
// With subnormal numbers, processors take over a hundred cycles for these. Sums are too common for a flat rate.
#define is_subnormal(x) ((union { double number; unsigned long bits; }){x}.bits * 2 - 1 < 1UL << 53)
#define checked_sum(a, b, sum) (is_subnormal(a) || is_subnormal(b) || is_subnormal(sum) ? charge(10) : (void)0, sum)
#undef luai_numadd
#define luai_numadd(a, b) checked_sum(a, b, (a) + (b))
#undef luai_numsub
#define luai_numsub(a, b) checked_sum(a, b, (a) - (b))
#undef luai_nummul
#define luai_nummul(a, b) (charge(10), (a) * (b))
#undef luai_numdiv
#define luai_numdiv(a, b) (charge(10), (a) / (b))
#undef luai_nummod
#define luai_nummod(a, b) (charge(16), (a) - floor((a) / (b)) * (b))

// These bound the C stack. They count levels, because the size of a frame depends on the compiler.
enum { CALL_DEPTH_MAX = 32, SYNTAX_DEPTH_MAX = 80, LIBRARY_DEPTH_MAX = 100, REPLY_DEPTH_MAX = 32 };

#include "lua.h"
#include "lauxlib.h"
#include "lobject.h"
#include "inline.h"
#include "ldebug.h"
#include "lgc.h"
#include "lstring.h"

#undef IntPoint
#define IntPoint(object) offset_of(object)
#include "collector.h"
#define check_writable(L, table) \
    if (offset_of(table) < run.read_only) luaG_runerror(L, "Attempt to modify a readonly table")

#undef LUAI_MAXCCALLS
#define LUAI_MAXCCALLS CALL_DEPTH_MAX
#include "lapi.c"
#include "lcode.c"
#include "ldebug.c"
#include "ldo.c"
#include "ldump.c"
#include "lfunc.c"
#include "lgc.c"
#include "llex.c"
#include "lmem.c"
#include "lobject.c"
#include "lopcodes.c"
#undef LUAI_MAXCCALLS
#define LUAI_MAXCCALLS SYNTAX_DEPTH_MAX
#include "lparser.c"
#include "lstate.c"
#include "lstring.c"
#include "ltable.c"
#include "ltm.c"
#include "lundump.c"
#include "lzio.c"
#include "collector.c"
#define luaZ_openspace(L, buffer, size) (IS_SECOND ? start_text(L, size) : scratch(size))
#include "lvm.c"

#include "lauxlib.c"
#include "buffer.h"
#include "lbaselib.c"
#define lua_dump(L, writer, data) 1 // Nothing could load the result.
#include "lstrlib.c"
#include "ltablib.c"

#include "numbers.c"
#include "json.c"
#include "binary.c"
#include "msgpack.c"
#include "struct.c"
#include "redis.c"
#include "run.c"
