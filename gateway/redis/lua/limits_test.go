package lua_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/gateway/redis/lua"
	"github.com/manykv/manykv/internal/testkit"
)

// Scripts that would use up a node's memory or never end are ended by a limit, and no pcall saves them.
func TestLimits(t *testing.T) {
	testkit.Slow(t)
	const forever = `while true do end`
	for _, c := range []struct{ script, limit string }{
		{forever, "time"},
		{`while true do pcall(function() ` + forever + ` end) end`, "time"},
		{`xpcall(function() ` + forever + ` end, function() ` + forever + ` end)`, "time"},
		{`coroutine.wrap(function() ` + forever + ` end)()`, "time"},
		{`while true do coroutine.wrap(coroutine.yield and function() coroutine.yield() end)() end`, "time"},
		{`return setmetatable({}, {__index = function() ` + forever + ` end}).x`, "time"},
		{`string.gsub('x', 'x', function() ` + forever + ` end)`, "time"},
		{`table.sort({1, 2, 3}, function() ` + forever + ` end)`, "time"},
		{`for _ in function() return 1 end do end`, "time"},
		{`local function f() return f() end f()`, "time"},
		{`repeat until false`, "time"},
		{`for i = 1, math.huge do end`, "time"},
		{`string.find(string.rep('a', 60), string.rep('a?', 60) .. string.rep('a', 60))`, "time"},
		{`string.find(string.rep('a', 1e5), '.-.-.-.-b')`, "time"},
		{`string.find(string.rep('(', 1e5), '%b()')`, "time"},

		{`local s = 'x' while true do s = s .. s end`, "memory"},
		{`local s = 'x' while true do s = table.concat({s, s}) end`, "memory"},
		{`local s = 'x' while true do s = string.format('%s%s', s, s) end`, "memory"},
		{`local s = 'x' while true do s = s:gsub('x', 'xx') end`, "memory"},
		{`local s = 'x' while true do s = cjson.encode({s, s}) end`, "memory"},
		{`return string.rep('x', 1e9)`, "memory"},
		{`local t = {} for i = 1, 1e9 do t[i] = i end`, "memory"},
		{`local t = {} for i = 1, 1e9 do t[-i] = i + 0.5 end`, "memory"},
		{`local t = {} for i = 1, 1e9 do t['k' .. i] = {} end`, "memory"},
		{`local t = {} for i = 1, 1e9 do t[i] = function() return i end end`, "memory"},
		{`local t = {} for i = 1, 1e9 do t[i] = string.rep('x', 100) .. i end`, "memory"},
		{`local t = {} while true do t = {t} end`, "memory"},
		{`local t = {} for i = 1, 1e9 do t[i] = coroutine.create(function() end) end`, "memory"},
		{`local t, s = {}, string.rep('x', 1e5) for i = 1, 1e9 do t[i] = string.gmatch(s .. i, 'y') end`, "memory"},
		{`local t = {} for i = 1, 1e9 do t[i] = loadstring('return function() return {1, 2, 3} end') end`, "memory"},
		{`local s = string.rep('x', 1e5) local function f(n) return (s .. n) .. f(n + 1) end f(1)`, "memory"},
		{`local s = string.rep('x', 1e5) local function f(n) return {s .. n, f(n + 1)} end f(1)`, "memory"},
		{`local s = string.rep('x', 1e5) local function f(n) string.gsub(s, 'x', function() f(n .. s) end, 1) end f('')`, "memory"},
		{`local t = {} for i = 1, 7000 do t[i] = i end local function f(...) return 1 + f(...) end f(unpack(t))`, "memory"},
		{`local t = {} t[1] = t t[2] = t return t`, "memory"},
		{`local t = {} for i = 1, 40 do t = {t, t} end return cjson.encode(t)`, "memory"},
		{`cjson.encode_sparse_array(false, 0) return cjson.encode({1, [2e9] = 2})`, "memory"},
		{`return cjson.decode('[' .. string.rep('{},', 1e6) .. '1]')`, "memory"},
	} {
		t.Run(c.script[:min(len(c.script), 60)], func(t *testing.T) {
			s, err := lua.Compile(context.Background(), []byte(c.script))
			testkit.Must(t, err)
			const memory = 4 << 20
			limits, reserved := lua.Limits{Time: time.Minute, Memory: memory}, 0
			if c.limit == "time" {
				limits.Time = 200 * time.Millisecond
			}
			reply, err := s.Run(context.Background(), lua.Run{Limits: limits, Reserve: func(bytes int) bool {
				reserved += bytes
				return true
			}})
			var limit *lua.LimitError
			if !errors.As(err, &limit) || limit.Limit != c.limit {
				t.Fatalf("got %.200q, %v, want the limit of %s", reply, err, c.limit)
			}
			if reserved > 4*memory {
				t.Errorf("used %d bytes, want at most %d", reserved, 4*memory)
			}
		})
	}
}

// A script may make any amount of garbage.
func TestGarbage(t *testing.T) {
	s, err := lua.Compile(context.Background(), []byte(`
		local kept = {}
		for i = 1, 3000 do
			local s = string.rep('x', 10000) .. i
			kept[i % 10] = {s, function() return s end}
		end
		return #kept[1][1]`))
	testkit.Must(t, err)
	reply, err := s.Run(context.Background(), lua.Run{Limits: lua.Limits{Memory: 1 << 20, Time: time.Minute}})
	if string(reply) != ":10004\r\n" || err != nil {
		t.Errorf("got %v, %v", reply, err)
	}
}

func TestTimeLimit(t *testing.T) {
	s, err := lua.Compile(context.Background(), []byte(`while true do pcall(error) end`))
	testkit.Must(t, err)
	_, err = s.Run(context.Background(), lua.Run{Limits: lua.Limits{Time: time.Millisecond}})
	var limit *lua.LimitError
	if !errors.As(err, &limit) || limit.Limit != "time" {
		t.Errorf("got %v, want the time limit", err)
	}
	cause := errors.New("the client is gone")
	ctx, cancel := context.WithCancelCause(context.Background())
	cancel(cause)
	if _, err = s.Run(ctx, lua.Run{}); !errors.Is(err, cause) {
		t.Errorf("got %v, want %v", err, cause)
	}
}

// Deep nesting is an error of the script, not a full stack of the process.
func TestNesting(t *testing.T) {
	repeat := strings.Repeat
	for _, c := range []struct{ script, want string }{
		{"return " + repeat("(", 1e5) + "1" + repeat(")", 1e5), "chunk has too many syntax levels"},
		{"return " + repeat("{", 1e5), "chunk has too many syntax levels"},
		{"return " + repeat(" not ", 5e4) + "1", "chunk has too many syntax levels"},
		{repeat("do ", 1e5), "chunk has too many syntax levels"},
		{repeat("if x then ", 5e4), "chunk has too many syntax levels"},
		{repeat("function f() ", 3e4), "chunk has too many syntax levels"},
		{"local function f() return 1 + f() end f()", "stack overflow"},
		{"local function f() return 1 + f()" + repeat("+1", 1e4) + " end f()", "stack overflow"},
		{"local function f() pcall(f) error('end') end f()", "end"},
		{"local t = setmetatable({}, {}) getmetatable(t).__index = function(t, k) return t[k] end return t.x", "C stack overflow"},
		{"local function f() return coroutine.wrap(f)() end f()", "C stack overflow"},
		{"local t = {} for i = 1, 1e4 do t = {t} end return cjson.encode(t)", "excessive nesting"},
		{"return cjson.decode(string.rep('[', 1e5))", "too many nested data structures"},
		{"return string.find('x', string.rep('(', 1e5))", "too many captures"},
		{"return string.find(string.rep('x', 1e5), string.rep('x?', 1e5))", "pattern too complex"},
	} {
		var text string
		s, err := lua.Compile(context.Background(), []byte(c.script))
		if err != nil {
			text = err.Error()
		} else {
			reply, err := s.Run(context.Background(), lua.Run{Limits: lua.Limits{Memory: 32 << 20, Time: time.Minute}})
			text = fmt.Sprintf("%s%v", reply, err)
		}
		if !strings.Contains(text, c.want) {
			t.Errorf("%.60s: got %.200s, want %s", c.script, text, c.want)
		}
	}
}
