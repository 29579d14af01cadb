package local

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"time"

	"github.com/pelletier/go-toml/v2"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/textfile"
)

func isFree(port int) bool {
	addr := net.JoinHostPort(loopback, strconv.Itoa(port))
	udp, err := net.ListenPacket("udp", addr)
	if err != nil {
		return false
	}
	tcp, err := net.Listen("tcp", addr)
	if err == nil {
		err = tcp.Close()
	}
	return errors.Join(err, udp.Close()) == nil
}

// move changes the ports, redis_multi and memory of an existing cluster, if the user set them, in the
// files of the nodes, the client and the plan. All other lines, which users may have edited, are
// preserved.
func (pl *plan) move(dir string, o *Options, given func(option string) bool, ports *reservations) error {
	moved := *pl
	if given("http") {
		moved.HTTP = o.HTTP
	}
	if given("redis") {
		moved.Redis = o.Redis
	}
	if given("redis-multi") {
		moved.RedisMulti = o.RedisMulti
	}
	if given("memory") {
		if err := checkMemory(o.Memory, pl.Nodes); err != nil {
			return err
		}
		moved.Memory = o.Memory
	}
	if given("port") && o.Port != pl.Ports[0] {
		moved.Ports = nil
	}
	if err := ports.choose(&moved, o.Port); err != nil {
		return err
	}
	for i := range pl.Nodes {
		if err := moveAPI(filepath.Join(dir, nodeName(i)+".toml"), nextPort(pl.HTTP, i), nextPort(moved.HTTP, i)); err != nil {
			return err
		}
	}
	if moved.HTTP == pl.HTTP && moved.Redis == pl.Redis && moved.RedisMulti == pl.RedisMulti && moved.Memory == pl.Memory && moved.Ports[0] == pl.Ports[0] {
		return nil
	}
	for i := range moved.Nodes {
		cfg := moved.nodeConfig(i)
		changed := map[string]any{"listen": cfg.Listen, "join": cfg.Join}
		if moved.HTTP != pl.HTTP {
			changed["http"] = cfg.HTTP
		}
		if moved.Redis != pl.Redis {
			changed["redis"] = cfg.Redis
		}
		if moved.RedisMulti != pl.RedisMulti {
			changed["redis_multi"] = cfg.RedisMulti
		}
		if moved.Memory != pl.Memory {
			changed["memory"] = cfg.Memory
			if cfg.Memory == 0 {
				changed["memory"] = nil // programs without this setting can read the file again
			}
		}
		if err := editTOML(filepath.Join(dir, cfg.Name+".toml"), changed); err != nil {
			return err
		}
	}
	if err := editTOML(filepath.Join(dir, ClientFile), map[string]any{"addrs": moved.addrs()}); err != nil {
		return err
	}
	*pl = moved
	return writeTOML(filepath.Join(dir, PlanFile), pl) // last, so that a failed move is repeated
}

// moveAPI keeps a node's API on the address of --http, which changes from one value to another or
// stays the same. It leaves the file alone if the user has given either setting another address.
func moveAPI(file, from, to string) error {
	if from == "" && to == "" {
		return nil
	}
	text, err := textfile.Read(file)
	var has struct {
		HTTP string  `toml:"http"`
		API  *string `toml:"api"`
	}
	if err != nil || toml.Unmarshal(text, &has) != nil {
		return nil // the node reports what is wrong with its file
	}
	missing := has.API == nil && (has.HTTP == to || from != to)
	follows := has.API != nil && *has.API == from && from != to
	if !missing && !follows {
		return nil
	}
	return editTOML(file, map[string]any{"api": to})
}

// editTOML changes settings in a file, in place or on a new line at the end. nil removes a setting.
func editTOML(file string, settings map[string]any) error {
	text, err := textfile.Read(file)
	if err != nil {
		return err
	}
	for name, value := range settings {
		line, err := toml.Marshal(map[string]any{name: value})
		if err != nil {
			return err
		}
		old := regexp.MustCompile(`(?m)^[ \t]*` + name + `[ \t]*=.*\n?`)
		if found := old.FindIndex(text); value == nil {
			text = old.ReplaceAll(text, nil)
		} else if found != nil {
			text = append(text[:found[0]:found[0]], append(line, text[found[1]:]...)...)
		} else {
			text = append(append(bytes.TrimRight(text, "\n"), '\n'), line...)
		}
	}
	if err := toml.Unmarshal(text, &map[string]any{}); err != nil {
		return fmt.Errorf("cannot change the settings in %s: write each setting on one line (%w)", file, err)
	}
	return os.WriteFile(file, text, 0o644)
}

// releaseTime bounds the wait for the ports of nodes whose parent was just killed.
const releaseTime = time.Second

// checkPorts returns an error if another program uses a port. Nodes of this cluster that were
// started by another command are allowed.
func (c *Cluster) checkPorts() error {
	for i, port := range c.plan.Ports {
		for end := time.Now().Add(releaseTime); !isFree(port) && time.Now().Before(end); {
			time.Sleep(releaseTime / 20)
		}
		n := newNode(c.dir, c.plan, i)
		if !isFree(port) && !n.runsElsewhere() {
			return exitcode.Hint(fmt.Errorf("port %d of node %s is in use by another program, perhaps another cluster", port, n.name),
				"use --port to move this cluster to other ports, starting with the one given")
		}
	}
	return nil
}
