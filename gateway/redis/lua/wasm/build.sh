#!/usr/bin/env bash
# build.sh OUT: compiles Redis's Lua to WebAssembly, on Debian 12. The source and the toolchain are
# pinned, so every build has the same bytes.
#
# The source is one revision of Debian's package, because Debian backports security fixes that
# Redis 7.0 no longer gets. To adopt a later revision, read its new patches, copy its version and
# checksums from its .dsc file to here, update NOTICE, and run `make lua`.
set -euo pipefail
export LC_ALL=C # the order of the object files depends on the locale
here=$(cd "$(dirname "$0")" && pwd)
out=$(realpath "$1")

toolchain=(
	clang-14=1:14.0.6-12
	lld-14=1:14.0.6-12
	libclang-rt-14-dev-wasm32=1:14.0.6-12
	wasi-libc=0.0~git20220510.9886d3d-2
)
for package in "${toolchain[@]}"; do
	if [[ $(dpkg-query -W -f '${db:Status-Status} ${Version}' "${package%=*}") != "installed ${package#*=}" ]]; then
		echo "build.sh: $package is not installed. On Debian 12: apt-get install patch xz-utils ${toolchain[*]}" >&2
		exit 1
	fi
done

# Debian's mirrors drop a revision once it is superseded. Its snapshot archive keeps every file,
# under its SHA-1.
unpack() { # file SHA-1 SHA-256
	local url pool=http://deb.debian.org/debian-security/pool/updates/main/r/redis
	for url in "$pool/$1" "https://snapshot.debian.org/file/$2"; do
		if /usr/lib/apt/apt-helper -qq download-file "$url" "$work/downloads/$1" "SHA256:$3"; then
			tar -xf "$work/downloads/$1"
			return
		fi
	done
	echo "build.sh: cannot download $1 with the SHA-256 $3" >&2
	exit 1
}

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
mkdir downloads
unpack redis_7.0.15.orig.tar.gz b5d51660215a5402d146b8ec045ae712a14783de \
	4b1dc4ee6d622a09fff9c6777191209750fb5e5a725ef78ea012d6eef4c22982
unpack redis_7.0.15-1~deb12u10.debian.tar.xz bd95ef0cf3e5a1971bcc0d8250c98e193a085ccf \
	77d8423c427657bb2f5b635f51184e8064a51c93fcbd7519146da587a8361bbc
grep '^[^#]' debian/patches/series | while read -r name; do
	patch --quiet --strip=1 --fuzz=0 --directory=redis-7.0.15 <"debian/patches/$name"
done
cd redis-7.0.15/src
lua=../deps/lua/src

server=(script_lua resp_parser sds sha1 rand)
interpreter=(lapi lauxlib lbaselib lcode ldblib ldebug ldo ldump lfunc lgc llex lmathlib lmem lobject lopcodes lparser lstate lstring
	lstrlib ltable ltablib ltm lundump lvm lzio lua_bit lua_cjson lua_cmsgpack lua_struct strbuf fpconv)

cp "$here"/*.[ch] .
: >cluster.h
: >config.h
# Integers and pointers look as on processors with 64 bits.
sed -i -E 's/^(#define LUA_INTEGER\s).*/\1long long/; s/^(#define LUA_INTFRM_T\s).*/\1long long)(long long/; s/^(#define LUA_INTFRMLEN\s).*/\1"ll"/' $lua/luaconf.h
sed -i -E 's/ptrdiff_t/lua_Integer/g; s/\(size_t\)(pose|\(init\))/(unsigned long long)\1/' $lua/lstrlib.c
sed -i -E 's/\blong\b/long long/; /size_t ld?;/!s/\bsize_t\b/unsigned long long/g; s/(size = lua_to)number/\1integer/' $lua/lua_struct.c
sed -i 's/unsigned long/& long/; s/strtoul/strtoull/' $lua/lbaselib.c $lua/lobject.c
sed -i 's/BITS_32 1/BITS_32 0/' $lua/lua_cmsgpack.c
# Each optional character of a pattern takes a part of the processor's stack, which nothing else limits.
sed -i -E 's/^(static const char \*)match (\(.*\) \{)$/\1matchMore \2/; s/^( *int level;)/\1 int depth;/; s/ms\.level = 0;/ms.level = ms.depth = 0;/' $lua/lstrlib.c
cat >>$lua/lstrlib.c <<-'END'
	static const char *match (MatchState *ms, const char *s, const char *p) {
	  if (++ms->depth > 20000) luaL_error(ms->L, "pattern too complex");
	  s = matchMore(ms, s, p);
	  ms->depth--;
	  return s;
	}
END
# Redis seeds only 32 of the generator's 48 bits, so two of 100,000 scripts would probably share their numbers.
cat >>rand.c <<-'END'
	void mixSeed(uint64_t seed) {
	  for (int i = 0; i < 3; i++) x[i] ^= (uint16_t)(seed >> 16 * i);
	}
END
sed -i 's/sprintf(buff, "%p", /writePointer(buff, /' $lua/lobject.c
sed -i 's/^\(#define lua_number2str(s,n)\).*/\1 writeNumber(s, n, 14)/' $lua/luaconf.h
sed -i 's/snprintf(dbuf,sizeof(dbuf),"%.17g",(double)num)/writeNumber(dbuf, num, 17)/' script_lua.c
files=()
for file in "${interpreter[@]}"; do
	[[ -f $file.c ]] || files+=("$lua/$file.c")
done
clang-14 --target=wasm32-wasi -O2 -ffunction-sections -fdata-sections -DENABLE_CJSON_GLOBAL -include host.h -I. -I$lua -w -c \
	client.c eval.c ldo.c libc.c "${server[@]/%/.c}" "${files[@]}"
clang-14 --target=wasm32-wasi -nostartfiles \
	-Wl,--no-entry,--strip-all,--stack-first,-z,stack-size=1048576,--export=__stack_pointer -o "$out" ./*.o
