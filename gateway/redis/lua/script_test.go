package lua_test

import (
	"context"
	"errors"
	"reflect"
	"strconv"
	"sync"
	"testing"

	"github.com/manykv/manykv/gateway/redis/lua"
	"github.com/manykv/manykv/internal/testkit"
)

// A script takes a lock's name and its owner, and frees the lock if it is the owner's.
const unlock = `if redis.call('get',KEYS[1])==ARGV[1] then return redis.call('del',KEYS[1]) else return 0 end`

func TestRun(t *testing.T) {
	s, err := lua.Compile(context.Background(), []byte(unlock))
	testkit.Must(t, err)
	var commands []string
	reply, err := s.Run(context.Background(), lua.Run{
		Keys: [][]byte{[]byte("lock")}, Args: [][]byte{[]byte("me")},
		Call: func(args [][]byte, _ int) ([]byte, error) {
			commands = append(commands, string(args[0])+" "+string(args[1]))
			if string(args[0]) == "get" {
				return []byte("$2\r\nme\r\n"), nil
			}
			return []byte(":1\r\n"), nil
		},
	})
	testkit.Must(t, err)
	if want := []string{"get lock", "del lock"}; string(reply) != ":1\r\n" || !reflect.DeepEqual(commands, want) {
		t.Errorf("reply %q after %q, want 1 after %q", reply, commands, want)
	}
}

// Newer versions of Redis have no os.clock, but scripts written for older ones use it.
func TestClock(t *testing.T) {
	s, err := lua.Compile(t.Context(), []byte("local began = os.clock() for i = 1, 1e5 do end return os.clock() > began and os.execute == nil"))
	testkit.Must(t, err)
	if reply, err := s.Run(t.Context(), lua.Run{}); string(reply) != ":1\r\n" || err != nil {
		t.Errorf("got %q, %v", reply, err)
	}
}

func TestSeed(t *testing.T) {
	numbers := func(prelude string, seed uint64) string {
		s, err := lua.Compile(t.Context(), []byte(prelude+" return {math.random(1e9), math.random(1e9)}"))
		testkit.Must(t, err)
		reply, err := s.Run(t.Context(), lua.Run{Seed: seed})
		testkit.Must(t, err)
		return string(reply)
	}
	seen := make(map[string]int)
	for bit := range 48 {
		got := numbers("", 1<<bit)
		if other, found := seen[got]; found {
			t.Errorf("the bits %d and %d of the seed both give %q", other, bit, got)
		}
		seen[got] = bit
		if again := numbers("", 1<<bit); again != got {
			t.Errorf("one seed gives %q and %q", got, again)
		}
	}
	const ofRedis = "*2\r\n:266444197\r\n:682035231\r\n"
	if got := numbers("math.randomseed(7)", 0xfedcba9876543210); got != ofRedis {
		t.Errorf("after math.randomseed: got %q, want %q", got, ofRedis)
	}
}

// A Go error of a command ends the script unchanged, whatever the script does to go on.
func TestCallError(t *testing.T) {
	broken := errors.New("connection lost")
	for _, script := range []string{
		`redis.pcall('get','x') return 1`,
		`while true do pcall(redis.call,'get','x') end`,
		`xpcall(function() redis.call('get','x') end, function() end) return 1`,
	} {
		s, err := lua.Compile(context.Background(), []byte(script))
		testkit.Must(t, err)
		_, err = s.Run(context.Background(), lua.Run{Call: func([][]byte, int) ([]byte, error) { return nil, broken }})
		if !errors.Is(err, broken) {
			t.Errorf("%s: got %v, want %v", script, err, broken)
		}
	}
}

// Runs share the script and the libraries, and nothing else.
func TestConcurrentRuns(t *testing.T) {
	testkit.Slow(t)
	s, err := lua.Compile(context.Background(), []byte(`
		cjson.encode_max_depth(#KEYS + 5)
		KEYS[#KEYS + 1] = string.rep(ARGV[1], 1000)
		local t = {}
		for i = 1, 200 do t[i] = {KEYS[2], i .. ARGV[1], function() return t end} end
		for i = 1, 500 do local garbage = string.rep(KEYS[2], 2) end -- until memory is measured
		return #KEYS .. cjson.encode_max_depth() .. ARGV[1] .. math.random(100)`))
	testkit.Must(t, err)
	var all sync.WaitGroup
	for i := range 8 {
		all.Go(func() {
			for range 20 {
				arg := strconv.Itoa(i)
				reply, err := s.Run(context.Background(), lua.Run{
					Keys: [][]byte{[]byte("k")}, Args: [][]byte{[]byte(arg)}, Limits: lua.Limits{Memory: 256 << 10},
				})
				if want := "$5\r\n26" + arg + "40\r\n"; string(reply) != want || err != nil {
					t.Errorf("got %s, %v, want %s", reply, err, want)
				}
			}
		})
	}
	all.Wait()
}
