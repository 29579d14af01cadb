package lua_test

import (
	"context"
	"testing"

	"github.com/manykv/manykv/gateway/redis/lua"
	"github.com/manykv/manykv/internal/testkit"
)

func BenchmarkRun(b *testing.B) {
	for _, c := range []struct{ name, script string }{
		{"unlock", unlock},
		{"loop", `local n = 0 for i = 1, 10000 do n = n + i % 7 end return n`},
		{"table", `local t = {} for i = 1, 1000 do t['k' .. i] = i end local n = 0 for _, v in pairs(t) do n = n + v end return n`},
		{"json", `local t = {} for i = 1, 100 do t[i] = {id = i, name = 'n' .. i} end return #cjson.encode(cjson.decode(cjson.encode(t)))`},
	} {
		b.Run(c.name, func(b *testing.B) {
			s, err := lua.Compile(context.Background(), []byte(c.script))
			testkit.Must(b, err)
			run := lua.Run{
				Keys: [][]byte{[]byte("lock")}, Args: [][]byte{[]byte("me")},
				Call: func(args [][]byte, _ int) ([]byte, error) {
					if string(args[0]) == "get" {
						return []byte("$2\r\nme\r\n"), nil
					}
					return []byte(":1\r\n"), nil
				},
			}
			b.ReportAllocs()
			for b.Loop() {
				if _, err := s.Run(context.Background(), run); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
