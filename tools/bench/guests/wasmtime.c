// usage: wasmtime COMPONENT MILLISECONDS FUNCTION...
//
// Measures a guest in wasmtime's library, as ../host does in manykv, with epoch interruption and the pooling allocator.
// It runs the component's main module, because the C API for components makes a tagged value of each byte of a list.
// The store is a small hash table that trusts the guest and validates nothing, which favours wasmtime.

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <wasmtime.h>

#define KEYVALUE(interface) "wasi:keyvalue/" interface "@0.2.0-draft2"

typedef uint32_t u32;

static void fail(const char *why)
{
	fprintf(stderr, "wasmtime: %s\n", why);
	exit(1);
}

static wasm_trap_t *trap;

static void check(wasmtime_error_t *error)
{
	wasm_name_t why;
	if (error)
		wasmtime_error_message(error, &why);
	else if (trap)
		wasm_trap_message(trap, &why);
	else
		return;
	fail(strndup(why.data, why.size));
}

// There is one instance at a time.
static wasmtime_store_t *store;
static wasmtime_context_t *context;
static wasmtime_instance_t instance;
static wasmtime_memory_t memory;
static wasmtime_func_t guest_realloc;

// A pooled memory never moves.
static uint8_t *base;

static u32 *words(u32 address) { return (u32 *)(base + address); }

// allocate returns the address of a new block in the guest's memory.
static u32 allocate(u32 align, u32 size)
{
	wasmtime_val_raw_t args[4] = {{.i32 = 0}, {.i32 = 0}, {.i32 = align}, {.i32 = size}};
	check(wasmtime_func_call_unchecked(context, &guest_realloc, args, 4, &trap));
	return args[0].i32;
}

enum { SLOTS = 1024 }; // the guests have 101 keys

static struct row {
	uint8_t *key, *value;
	u32 key_len, value_len;
	int64_t counter;
} rows[SLOTS];

// find returns the row of a key in the guest's memory, and adds it if necessary.
static struct row *find(u32 key, u32 len)
{
	u32 hash = 0;
	for (u32 i = 0; i < len; i++)
		hash = hash * 31 + base[key + i];
	for (;; hash++) {
		struct row *r = &rows[hash % SLOTS];
		if (!r->key)
			*r = (struct row){.key = memcpy(malloc(len), base + key, len), .key_len = len};
		if (r->key_len == len && !memcmp(r->key, base + key, len))
			return r;
	}
}

#define IMPORT(name) \
	static wasm_trap_t *name(void *env, wasmtime_caller_t *caller, wasmtime_val_raw_t *args, size_t count)

IMPORT(open_bucket)
{
	static u32 handle;
	u32 *result = words(args[2].i32);
	result[0] = 0;
	result[1] = ++handle;
	return NULL;
}

IMPORT(drop_bucket) { return NULL; }

IMPORT(increment)
{
	int64_t *result = (int64_t *)words(args[4].i32);
	result[0] = 0;
	result[1] = find(args[1].i32, args[2].i32)->counter += args[3].i64;
	return NULL;
}

static double microseconds(clockid_t clock)
{
	struct timespec t;
	clock_gettime(clock, &t);
	return t.tv_sec * 1e6 + t.tv_nsec / 1e3;
}

// JavaScript's garbage collector reads the time.
IMPORT(clock_time_get)
{
	*(uint64_t *)words(args[2].i32) = microseconds(CLOCK_MONOTONIC) * 1e3;
	args[0].i32 = 0;
	return NULL;
}

// lower copies bytes to the guest, and writes their address and length to two words.
static void lower(u32 *to, const uint8_t *bytes, u32 len)
{
	to[0] = allocate(1, len);
	to[1] = len;
	memcpy(base + to[0], bytes, len);
}

IMPORT(get_many)
{
	u32 *keys = words(args[1].i32), n = args[2].i32, *result = words(args[3].i32);
	u32 list = allocate(4, 20 * n);
	for (u32 i = 0, *found = words(list); i < n; i++, found += 5) {
		struct row *r = find(keys[2 * i], keys[2 * i + 1]);
		found[0] = r->value != NULL;
		if (r->value) {
			lower(found + 1, r->key, r->key_len);
			lower(found + 3, r->value, r->value_len);
		}
	}
	result[0] = 0;
	result[1] = list;
	result[2] = n;
	return NULL;
}

IMPORT(set_many)
{
	for (u32 i = 0, *pair = words(args[1].i32); i < (u32)args[2].i32; i++, pair += 4) {
		struct row *r = find(pair[0], pair[1]);
		free(r->value);
		r->value = memcpy(malloc(pair[3]), base + pair[2], pair[3]);
		r->value_len = pair[3];
	}
	*words(args[3].i32) = 0;
	return NULL;
}

// types has an i32 for each i, and an i64 for each I.
static wasm_valtype_vec_t types(const char *letters)
{
	wasm_valtype_vec_t all;
	wasm_valtype_vec_new_uninitialized(&all, strlen(letters));
	for (size_t i = 0; i < all.size; i++)
		all.data[i] = wasm_valtype_new(letters[i] == 'i' ? WASM_I32 : WASM_I64);
	return all;
}

static void define(wasmtime_linker_t *linker, const char *module, const char *name, const char *params, const char *results,
	wasmtime_func_unchecked_callback_t function)
{
	wasm_valtype_vec_t in = types(params), out = types(results);
	check(wasmtime_linker_define_func_unchecked(linker, module, strlen(module), name, strlen(name),
		wasm_functype_new(&in, &out), function, NULL, NULL));
}

// compile compiles the largest core module of a component.
static wasmtime_module_t *compile(wasm_engine_t *engine, const char *path)
{
	enum { PREAMBLE = 8, CORE_MODULE = 1 };
	static uint8_t binary[32 << 20];
	FILE *file = fopen(path, "rb");
	if (!file)
		fail("cannot open the component");
	uint8_t *end = binary + fread(binary, 1, sizeof binary, file), *largest = NULL;
	fclose(file);
	size_t largest_size = 0;
	for (uint8_t *at = binary + PREAMBLE; at < end;) {
		uint8_t section = *at++;
		size_t size = 0;
		for (int shift = 0, more = 1; more; shift += 7, more = *at++ >> 7)
			size |= (size_t)(*at & 0x7f) << shift;
		if (section == CORE_MODULE && size > largest_size) {
			largest = at;
			largest_size = size;
		}
		at += size;
	}
	wasmtime_module_t *module;
	check(wasmtime_module_new(engine, largest, largest_size, &module));
	return module;
}

static wasm_engine_t *engine;
static wasmtime_instance_pre_t *linked;

static void load(const char *path)
{
	wasm_config_t *config = wasm_config_new();
	wasmtime_config_epoch_interruption_set(config, true);
	wasmtime_pooling_allocation_config_t *pool = wasmtime_pooling_allocation_config_new();
	wasmtime_pooling_allocation_config_total_memories_set(pool, 4);
	wasmtime_pooling_allocation_strategy_set(config, pool);
	check(wasmtime_config_cache_config_load(config, NULL));
	engine = wasm_engine_new_with_config(config);

	wasmtime_linker_t *linker = wasmtime_linker_new(engine);
	define(linker, KEYVALUE("store"), "open", "iii", "", open_bucket);
	define(linker, KEYVALUE("store"), "[resource-drop]bucket", "i", "", drop_bucket);
	define(linker, KEYVALUE("atomics"), "increment", "iiiIi", "", increment);
	define(linker, KEYVALUE("batch"), "get-many", "iiii", "", get_many);
	define(linker, KEYVALUE("batch"), "set-many", "iiii", "", set_many);
	define(linker, "wasi_snapshot_preview1", "clock_time_get", "iIi", "i", clock_time_get);
	wasmtime_module_t *module = compile(engine, path);
	check(wasmtime_linker_define_unknown_imports_as_traps(linker, module));
	check(wasmtime_linker_instantiate_pre(linker, module, &linked));
}

static bool exported(const char *name, wasmtime_extern_t *item)
{
	return wasmtime_instance_export_get(context, &instance, name, strlen(name), item);
}

static wasmtime_extern_union_t must_export(const char *name)
{
	wasmtime_extern_t item;
	if (!exported(name, &item))
		fail("an export is missing");
	return item.of;
}

// renew replaces the instance.
static void renew(void)
{
	if (store)
		wasmtime_store_delete(store);
	store = wasmtime_store_new(engine, NULL, NULL);
	context = wasmtime_store_context(store);
	wasmtime_context_set_epoch_deadline(context, 1); // the epoch never advances
	check(wasmtime_instance_pre_instantiate(linked, context, &instance, &trap));
	memory = must_export("memory").memory;
	base = wasmtime_memory_data(context, &memory);
	guest_realloc = must_export("cabi_realloc").func;
}

static char result[32];

static void invoke(const char *name)
{
	wasmtime_func_t function = must_export(name).func;
	wasmtime_val_raw_t address;
	check(wasmtime_func_call_unchecked(context, &function, &address, 1, &trap));
	u32 *text = words(address.i32);
	snprintf(result, sizeof result, "%.*s", (int)text[1], base + text[0]);

	char post_return[64];
	snprintf(post_return, sizeof post_return, "cabi_post_%s", name);
	wasmtime_extern_t item;
	if (exported(post_return, &item))
		check(wasmtime_func_call_unchecked(context, &item.of.func, &address, 1, &trap));
}

// repeat calls a function for at least some microseconds of CPU time, and returns the time of one call.
static double repeat(const char *name, double duration)
{
	double began = microseconds(CLOCK_PROCESS_CPUTIME_ID);
	for (int calls = 1;; calls++) {
		if (!strcmp(name, "request"))
			renew();
		invoke(name);
		double used = microseconds(CLOCK_PROCESS_CPUTIME_ID) - began;
		if (used >= duration)
			return used / calls;
	}
}

int main(int argc, char **argv)
{
	if (argc < 4)
		fail("usage: wasmtime COMPONENT MILLISECONDS FUNCTION...");
	load(argv[1]);
	double duration = atoi(argv[2]) * 1e3;
	for (int i = 3; i < argc; i++) {
		renew();
		repeat(argv[i], duration / 4); // warms up
		double each = repeat(argv[i], duration);
		printf("%f %s\n", each, result);
	}
}
