// What the host calls: as Redis's eval.c, it prepares Lua and runs a script.

#include "host.h"
#include "script_lua.h"
#include "lfunc.h"
#include "lgc.h"
#include "lstate.h"
#include "lundump.h"
#include "sha1.h"

void sendReply(void);
// mixSeed changes the state of math.random by the low 48 bits of a seed: see build.sh.
void mixSeed(unsigned long long seed);

static lua_State *lua;
static size_t memory; // that a script's values may use

void *zrealloc(void *p, size_t size) {
	p = realloc(p, size);
	if (!p && size) host_full();
	return p;
}

void zfree(void *p) { free(p); }

void sha1hex(char *digest, char *text, size_t len) {
	SHA1_CTX c;
	unsigned char sum[20];
	SHA1Init(&c);
	SHA1Update(&c, (unsigned char *)text, len);
	SHA1Final(sum, &c);
	for (int i = 0; i < 20; i++) sprintf(digest + 2 * i, "%02x", sum[i]);
}

// allocate makes Lua collect garbage before it has twice as much as the values may use. Without garbage, there may be
// no more than that.
static void *allocate(void *ud, void *p, size_t old, size_t size) {
	UNUSED(ud), UNUSED(old);
	if (!size) {
		free(p);
		return NULL;
	}
	global_State *g = lua ? G(lua) : NULL;
	if (g && g->gcstate == GCSpause && g->GCthreshold > memory) {
		if (g->estimate > memory) host_full();
		size_t soon = g->totalbytes + memory / 8;
		g->GCthreshold = soon > memory ? soon : memory;
	}
	return zrealloc(p, size);
}

static int breakpoint(lua_State *l) {
	lua_pushboolean(l, 0);
	return 1;
}

static int debug(lua_State *l) { return UNUSED(l), 0; }

static int replicate(lua_State *l) {
	lua_pushboolean(l, 1);
	return 1;
}

static int clock(lua_State *l) {
	lua_pushnumber(l, host_clock() / 1e6);
	return 1;
}

// Redis's own error handler, which finds out where an error was raised.
static const char handler[] = "local dbg = debug\n"
	"debug = nil\n"
	"function __redis__err__handler(err)\n"
	"  local i = dbg.getinfo(2,'nSl')\n"
	"  if i and i.what == 'C' then i = dbg.getinfo(3,'nSl') end\n"
	"  if type(err) ~= 'table' then err = {err='ERR ' .. tostring(err)} end\n"
	"  if i then err['source'] = i.source err['line'] = i.currentline end\n"
	"  return err\n"
	"end\n";

__attribute__((export_name("start")))
void start(void) {
	static robj one;
	shared.cone = &one;
	memory = -1;
	lua_State *l = lua_newstate(allocate, NULL);
	luaRegisterRedisAPI(l);
	lua_getglobal(l, "redis");
	lua_pushcfunction(l, breakpoint), lua_setfield(l, -2, "breakpoint");
	lua_pushcfunction(l, debug), lua_setfield(l, -2, "debug");
	lua_pushcfunction(l, replicate), lua_setfield(l, -2, "replicate_commands");
	lua_setglobal(l, "redis");
	lua_pushliteral(l, "os"); // only older versions of Redis have it
	lua_newtable(l);
	lua_pushcfunction(l, clock), lua_setfield(l, -2, "clock");
	lua_rawset(l, LUA_GLOBALSINDEX);
	luaL_loadbuffer(l, handler, sizeof handler - 1, "@err_handler_def");
	lua_call(l, 0, 0);
	lua_pushvalue(l, LUA_GLOBALSINDEX);
	luaSetErrorMetatable(l);
	luaSetTableProtectionRecursively(l);
	lua_pop(l, 1);
	luaSetTableProtectionForBasicTypes(l);
	lua_gc(l, LUA_GCCOLLECT, 0);
	lua = l;
}

// next returns the next string of the host's input: its size, then its bytes.
static robj *next(const char **in) {
	unsigned size;
	memcpy(&size, *in, sizeof size);
	robj *o = createStringObject(*in + sizeof size, size);
	*in += sizeof size + size;
	return o;
}

static int dump(lua_State *l, const void *part, size_t size, void *ud) {
	UNUSED(l), UNUSED(ud);
	host_reply(part, size);
	return 0;
}

// compile replies with the bytecode of the script in the host's input, or with an error.
__attribute__((export_name("compile")))
void compile(size_t size) {
	client to = {.resp = 2};
	char *source = zmalloc(size + 1);
	host_take(source);
	if (luaL_loadbuffer(lua, source, size, "@user_script")) {
		addReplyErrorFormat(&to, "Error compiling script (new function): %s", lua_tostring(lua, -1));
		sendReply();
	} else {
		lua_dump(lua, dump, NULL);
	}
}

static const char *whole(lua_State *l, void *code, size_t *size) {
	UNUSED(l);
	*size = sdslen(code);
	return code;
}

// load pushes a function, given its bytecode, which only compile has written. Scripts cannot load any.
static void load(sds code) {
	ZIO in;
	Mbuffer buffer;
	luaZ_init(lua, &in, whole, code);
	luaZ_initbuffer(lua, &buffer);
	Proto *p = luaU_undump(lua, &in, &buffer, "@user_script");
	Closure *f = luaF_newLclosure(lua, 0, hvalue(gt(lua)));
	f->l.p = p;
	setclvalue(lua, lua->top, f);
	lua->top++;
}

// run runs a script. The host's input has its bytecode, its SHA-1, the keys and the arguments.
__attribute__((export_name("run")))
void run(size_t size, int keys, int args, int protocol, size_t most, unsigned long long seed) {
	client to = {.resp = protocol}, from = {.resp = 2};
	char *input = zmalloc(size);
	const char *in = input;
	memory = most;
	mixSeed(seed);
	host_take(input);
	lua_getglobal(lua, "__redis__err__handler");
	load(next(&in)->ptr);
	scriptRunCtx ctx = {next(&in)->ptr, &from, &to, SCRIPT_EVAL_MODE};
	robj **all = zmalloc((keys + args + 1) * sizeof *all);
	for (int i = 0; i < keys + args; i++) all[i] = next(&in);
	zfree(input);
	luaCallFunction(&ctx, lua, all, keys, all + keys, args, 0);
	sendReply();
}
