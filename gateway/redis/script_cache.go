package redis

import (
	"bytes"
	"container/list"
	"context"
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/manykv/manykv/gateway/redis/lua"
	"github.com/manykv/manykv/gateway/redis/values"
	"github.com/manykv/manykv/internal/resp"
)

// Peers are the other nodes of the cluster. They share scripts, because a client may load a script through one node
// and run it through another.
type Peers interface {
	// FindScript returns the text of a script, given its SHA-1 in hexadecimal digits; nil if no reachable node has it.
	FindScript(ctx context.Context, sha string) []byte
	// ForgetScripts removes the scripts of all other nodes. It fails if one of them does not answer.
	ForgetScripts(ctx context.Context) error
}

const (
	// scriptMemory limits the memory for a node's cached scripts. The least recently used ones are evicted, and
	// clients load them again.
	scriptMemory = 64 << 20
	// scriptOverhead is what a cached script takes besides its text.
	scriptOverhead = 512
	// askedPeers is the maximum number of scripts in a SCRIPT EXISTS that the node looks up on other nodes.
	askedPeers = 100
)

// scripts caches the scripts that clients have sent to this node.
type scripts struct {
	mu    sync.Mutex // guards all fields
	bySHA map[string]*list.Element
	used  list.List // holds *cachedScript, most recently used first
	bytes int
}

type cachedScript struct {
	*lua.Script
	hasFlags bool        // its first line begins with #!
	readOnly bool        // has the flag no-writes in that line
	reads    atomic.Bool // has read the keys that a call names
}

func (s *cachedScript) bytes() int { return scriptOverhead + s.Bytes() }

// parseFlags parses a first line such as "#!lua flags=no-writes,allow-oom". Only no-writes has an effect.
func (s *cachedScript) parseFlags(source []byte) error {
	s.hasFlags = bytes.HasPrefix(source, []byte("#!"))
	if !s.hasFlags {
		return nil
	}
	first, _, found := bytes.Cut(source, []byte("\n"))
	if !found {
		return resp.Error("ERR Invalid script shebang")
	}
	engine := true
	for word := range bytes.FieldsSeq(first) {
		flags, ok := bytes.CutPrefix(word, []byte("flags="))
		switch {
		case engine && string(word) != "#!lua":
			return resp.Error("ERR Unexpected engine in script shebang: " + values.Clip(word, 128))
		case !engine && !ok:
			return resp.Error("ERR Unknown lua shebang option: " + values.Clip(word, 128))
		case engine, len(flags) == 0:
			engine = false
			continue
		}
		for flag := range bytes.SplitSeq(flags, []byte(",")) {
			switch string(flag) {
			case "no-writes":
				s.readOnly = true
			case "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys":
			default:
				return resp.Error("ERR Unexpected flag in script shebang: " + values.Clip(flag, 128))
			}
		}
	}
	return nil
}

func (s *scripts) get(sha string) *cachedScript {
	s.mu.Lock()
	defer s.mu.Unlock()
	at := s.bySHA[sha]
	if at == nil {
		return nil
	}
	s.used.MoveToFront(at)
	return at.Value.(*cachedScript)
}

// compile checks a script and caches it.
func (s *scripts) compile(ctx context.Context, source []byte) (*cachedScript, error) {
	one := new(cachedScript)
	if err := one.parseFlags(source); err != nil {
		return nil, err
	}
	compiled, err := lua.Compile(ctx, source)
	if refusal, ok := errors.AsType[lua.Error](err); ok {
		return nil, resp.Error(refusal)
	}
	if err != nil {
		return nil, scriptFailure(err)
	}
	one.Script = compiled
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bySHA == nil {
		s.bySHA = make(map[string]*list.Element)
	}
	if s.bySHA[one.SHA()] == nil {
		s.bySHA[one.SHA()] = s.used.PushFront(one)
		s.bytes += one.bytes()
	}
	for s.bytes > scriptMemory {
		last := s.used.Remove(s.used.Back()).(*cachedScript)
		delete(s.bySHA, last.SHA())
		s.bytes -= last.bytes()
	}
	return one, nil
}

// ForgetScripts removes all scripts from this node's cache.
func (s *Server) ForgetScripts() {
	s.scripts.mu.Lock()
	defer s.scripts.mu.Unlock()
	s.scripts.bySHA, s.scripts.bytes = nil, 0
	s.scripts.used.Init()
}

// Script returns the text of a script in this node's cache; nil if it has none with this SHA-1.
func (s *Server) Script(sha string) []byte {
	if one := s.scripts.get(sha); one != nil {
		return []byte(one.Source())
	}
	return nil
}

// findScript returns a script, given its SHA-1, from this node or another one; nil if there is none.
func (s *Server) findScript(ctx context.Context, sha string) *cachedScript {
	one := s.scripts.get(sha)
	if one != nil || s.cfg.Peers == nil || len(sha) != 40 {
		return one
	}
	source := s.cfg.Peers.FindScript(ctx, sha)
	if source == nil {
		return nil
	}
	one, err := s.scripts.compile(ctx, source)
	if err != nil || one.SHA() != sha {
		return nil
	}
	return one
}

// scriptBySHA returns the script of an EVALSHA.
func (s *Server) scriptBySHA(ctx context.Context, sha []byte) (*cachedScript, error) {
	if one := s.findScript(ctx, values.Lower(sha)); one != nil {
		return one, nil
	}
	return nil, errNoScript
}

// scriptByText returns the script of an EVAL.
func (s *Server) scriptByText(ctx context.Context, source []byte) (*cachedScript, error) {
	sum := sha1.Sum(source)
	if one := s.scripts.get(hex.EncodeToString(sum[:])); one != nil {
		return one, nil
	}
	return s.scripts.compile(ctx, source)
}

func (c *conn) loadScript(source []byte) (*cachedScript, error) {
	ctx, cancel := c.context()
	defer cancel()
	return c.s.scripts.compile(ctx, source)
}

func scriptLoad(c *conn, args [][]byte) error {
	one, err := c.loadScript(args[2])
	if err != nil {
		return err
	}
	c.out.Text(one.SHA())
	return nil
}

func scriptExists(c *conn, args [][]byte) error {
	ctx, cancel := c.context()
	defer cancel()
	c.out.Array(len(args) - 2)
	asked := 0
	for _, arg := range args[2:] {
		sha := values.Lower(arg)
		known := c.s.scripts.get(sha) != nil
		if !known && asked < askedPeers {
			asked++
			known = c.s.findScript(ctx, sha) != nil
		}
		c.out.Bool(known)
	}
	return nil
}

func scriptFlush(c *conn, args [][]byte) error {
	if checkFlush(args[1:]) != nil {
		return resp.Error("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
	}
	c.s.ForgetScripts()
	if c.s.cfg.Peers != nil {
		ctx, cancel := c.context()
		defer cancel()
		if err := c.s.cfg.Peers.ForgetScripts(ctx); err != nil {
			return resp.Error("TRYAGAIN some nodes may still have scripts: " + err.Error())
		}
	}
	return nil
}

func scriptKill(*conn, [][]byte) error {
	return resp.Error("NOTBUSY No scripts in execution right now.")
}
