package lua_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
)

var programs = flag.Uint64("programs", 300, "number of random programs that are compared with Redis")

// What may differ: addresses, and the names of wrong operands, which depend on Lua's registers with nested and/or.
var mayDiffer = regexp.MustCompile(`0x[0-9a-f]+|(?:local|upvalue|global|field) '[^']*' \((a \w+ value)\)`)

// Random programs get the same replies as from Redis.
func TestRandomPrograms(t *testing.T) {
	server := startRedis(t)
	for seed := range *programs {
		g := &programmer{Rand: rand.New(rand.NewPCG(seed, 0))}
		program := g.program()
		theirs, ours := bothReplies(t, server, program)
		want := strings.Split(mayDiffer.ReplaceAllString(theirs, "$1"), ";")[1:]
		got := strings.Split(mayDiffer.ReplaceAllString(ours, "$1"), ";")[1:]
		for i := range want {
			if i >= len(got) || got[i] != want[i] {
				t.Fatalf("program %d:\n%s\nRedis %q\nhere  %q", seed, program, want[i:], got[min(i, len(got)):])
			}
		}
	}
}

// programmer writes random programs that end soon. They collect what they see in a table.
type programmer struct {
	*rand.Rand
	b         strings.Builder
	variables []string
	names     int
}

const prelude = `local seen={}
local function show(...)
  for i=1,select('#',...) do local v=select(i,...)
    local k=type(v) seen[#seen+1]=(k=='table' or k=='function' or k=='thread') and k or tostring(v) end
  seen[#seen+1]=';'
end
local function try(f,...) show(pcall(f,...)) end
local a,b,c=1,'x',{1,2,k='v'}
`

func (g *programmer) program() string {
	g.b.WriteString(prelude)
	g.variables = []string{"a", "b", "c"}
	g.block(3)
	g.b.WriteString("return table.concat(seen,' ')")
	return g.b.String()
}

func (g *programmer) pick(of ...string) string { return of[g.IntN(len(of))] }

func (g *programmer) variable() string { return g.pick(g.variables...) }

func (g *programmer) name() string {
	g.names++
	return fmt.Sprintf("v%d", g.names)
}

func (g *programmer) leaf() string {
	if g.IntN(2) == 0 {
		return g.variable()
	}
	return g.pick("0", "1", "-2", "3.5", "nil", "true", "false", "'x'", "'10'", "''", "{}", "{1,2,3}", "{k=1}", "KEYS[1]", "ARGV[2]")
}

func (g *programmer) expr(depth int) string {
	if depth == 0 {
		return g.leaf()
	}
	e := func() string { return g.expr(depth - 1) }
	switch g.IntN(16) {
	case 0, 1:
		return "(" + e() + g.pick(" and ", " or ") + e() + ")"
	case 2:
		return e() + " and " + e() + " or " + e()
	case 3:
		return g.pick("not ", "-", "#") + g.variable()
	case 4:
		return "(" + e() + g.pick(" == ", " ~= ") + e() + ")"
	case 5:
		return "(" + e() + g.pick(" < ", " <= ", " > ", " >= ") + e() + ")"
	case 6, 7:
		return "(" + e() + g.pick(" + ", " - ", " * ", " / ", " % ", " ^ ") + e() + ")"
	case 8:
		return "(" + e() + " .. " + e() + g.pick("", " .. "+g.leaf()) + ")"
	case 9:
		return g.variable() + g.pick(".k", "[1]", "[#c]", "["+e()+"]")
	case 10:
		return "{" + e() + ", " + e() + g.pick("", ", k="+e(), ", ["+g.leaf()+"]="+e()) + "}"
	case 11:
		return "(function(...) local p,q = ... return q or p, ... end)(" + e() + ", " + e() + ")"
	case 12:
		return "select(" + g.pick("'#'", "1", "2", "-1") + ", " + e() + ", " + e() + ")"
	case 13:
		return g.pick("tostring", "tonumber", "type", "cjson.encode", "string.len", "math.floor", "unpack", "next") + "(" + e() + ")"
	case 14:
		return "setmetatable({" + e() + "}, {" + g.pick("__index", "__call", "__add", "__concat", "__lt", "__eq") +
			"=function(x,y) return " + g.pick("y", "1", "type(x)") + " end})"
	}
	return g.leaf()
}

func (g *programmer) block(depth int) {
	outer := len(g.variables)
	for range 1 + g.IntN(5) {
		g.statement(depth)
	}
	fmt.Fprintf(&g.b, "show(%s)\n", strings.Join(g.variables[max(0, len(g.variables)-5):], ","))
	g.variables = g.variables[:outer]
}

func (g *programmer) nested(open, end string, depth int, names ...string) {
	outer := len(g.variables)
	g.b.WriteString(open + "\n")
	g.variables = append(g.variables, names...)
	g.block(depth - 1)
	g.variables = g.variables[:outer]
	g.b.WriteString(end + "\n")
}

func (g *programmer) statement(depth int) {
	name := g.name()
	kind := g.IntN(14)
	if depth == 0 {
		kind = g.IntN(6)
	}
	switch kind {
	case 0, 1:
		fmt.Fprintf(&g.b, "local %s = %s\n", name, g.safe())
		g.variables = append(g.variables, name)
	case 2:
		fmt.Fprintf(&g.b, "%s = %s\n", g.variable(), g.safe())
	case 3:
		fmt.Fprintf(&g.b, "%s, %s = %s, %s\n", g.variable(), g.variable(), g.safe(), g.safe())
	case 4:
		fmt.Fprintf(&g.b, "try(function() %s%s = %s end)\n", g.variable(), g.pick(".k", "[1]", "[2]", "[#c+1]"), g.expr(2))
	case 5:
		fmt.Fprintf(&g.b, "try(function() return %s end)\n", g.expr(3))
	case 6:
		g.nested("if "+g.safe()+" then", "end", depth)
	case 7:
		g.nested(fmt.Sprintf("for %s=%s do", name, g.pick("1,3", "3,1,-1", "1,2,0.5", "'1',2")), g.pick("", "if "+g.leaf()+" then break end ")+"end", depth, name)
	case 8:
		g.nested(fmt.Sprintf("for %s,%sv in %s do", name, name, g.pick("pairs{1,b,a=a,x=3}", "ipairs{4,5}", "next,{k=c}")), "end", depth, name, name+"v")
	case 9:
		g.nested("local function "+name+"(p)", "return p, "+g.variable()+" end\ntry("+name+","+g.leaf()+")", depth, "p")
		g.variables = append(g.variables, name)
	case 10:
		g.nested("do", "end", depth)
	case 11:
		g.nested("repeat", "until true", depth)
	case 12:
		g.nested("try(function()", g.pick("error("+g.leaf()+")", "return "+g.leaf(), "")+" end)", depth)
	case 13:
		g.nested("for _,r in ipairs{pcall(coroutine.wrap(function(p)", "coroutine.yield("+g.leaf()+") end),1)} do show(r) end", depth, "p")
	}
}

// safe is an expression that can't fail.
func (g *programmer) safe() string {
	return g.pick(g.leaf(), "("+g.leaf()+" and "+g.leaf()+")", "("+g.leaf()+" or "+g.leaf()+")", "not "+g.leaf(), "("+g.leaf()+" == "+g.leaf()+")",
		"{"+g.leaf()+", k="+g.leaf()+"}", "({"+g.leaf()+"})[1]", "({k="+g.leaf()+"}).k and "+g.leaf(), "function() return "+g.variable()+" end")
}

// Random patterns match the same, and the same ones are malformed.
func TestRandomPatterns(t *testing.T) {
	server := startRedis(t)
	g := rand.New(rand.NewPCG(1, 0))
	word := func(maxParts int, parts ...string) string {
		var b strings.Builder
		for range g.IntN(maxParts) {
			b.WriteString(parts[g.IntN(len(parts))])
		}
		return b.String()
	}
	for line := range 100 {
		var b strings.Builder
		b.WriteString("local r={} local function try(f,...) for _,v in ipairs{pcall(f,...)} do r[#r+1]=tostring(v) end end\n")
		for range 50 {
			source := word(9, "a", "b", "ab", "[", "]", "(", ")", "1", " ", "%", ".", "\\0", "\\200")
			pattern := word(7, "a", "b", ".", "%a", "%d", "%s", "%W", "%b()", "%f[%a]", "%1", "%", "[ab]", "[^a]", "[a-b]", "[%w]", "[]]", "[^]", "[",
				"(", ")", "()", "*", "+", "-", "?", "^", "$", "%%", "%z", "\\0")
			fmt.Fprintf(&b, "try(string.find,'%s','%s') try(string.gsub,'%s','%s','<%%0%%1>')\n", source, pattern, source, pattern)
		}
		b.WriteString("return table.concat(r,';')")
		compareScript(t, server, line, b.String())
		if t.Failed() {
			return
		}
	}
}
