package local

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pelletier/go-toml/v2"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/address"
	"github.com/manykv/manykv/cmd/internal/server"
	"github.com/manykv/manykv/internal/freeport"
	"github.com/manykv/manykv/internal/host/filelock"
)

// takePort listens on a port. No other test or connection gets the two after it, which nodes get instead.
func takePort(t *testing.T) int {
	t.Helper()
	port, err := freeport.Row(3)
	if err != nil {
		t.Fatal(err)
	}
	c, err := net.ListenPacket("udp", net.JoinHostPort(loopback, strconv.Itoa(port)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return port
}

func writeFile(t *testing.T, dir, name string, text string) {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
}

// TestOtherClustersAreLeftAlone: `manykv recover` and users create directories that look like ours.
func TestOtherClustersAreLeftAlone(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, dir, "n1/identity.json", "{}")
	writeFile(t, dir, "certs/ca.key", "secret")
	if _, err := makePlan(dir, &Options{Nodes: 1, Port: takePort(t)}, reserve(t)); err == nil || !strings.Contains(err.Error(), "manykv server") {
		t.Errorf("got %v, want how to start the node", err)
	}
	if key, err := os.ReadFile(filepath.Join(dir, "certs", "ca.key")); err != nil || string(key) != "secret" {
		t.Errorf("got the key %q, %v, want it left alone", key, err)
	}
}

func TestAPlanIsMadeOnceAndFoundAgain(t *testing.T) {
	dir := t.TempDir()
	if pl, err := loadPlan(dir); pl != nil || err != nil {
		t.Fatalf("got %+v, %v in an empty directory, want nothing", pl, err)
	}
	o := &Options{Nodes: 2, Shards: 5, Port: takePort(t)}
	made, err := makePlan(dir, o, reserve(t))
	if err != nil {
		t.Fatal(err)
	}
	found, err := loadPlan(dir)
	if err != nil || !reflect.DeepEqual(found, made) || made.Nodes != 2 || made.Shards != 5 {
		t.Fatalf("got %+v, %v, want %+v", found, err, made)
	}
	if made.Ports[0] <= o.Port || made.Ports[1] <= made.Ports[0] {
		t.Errorf("got ports %v, want two after %d, which is taken", made.Ports, o.Port)
	}
	cfg, err := client.LoadConfig(filepath.Join(dir, ClientFile))
	if err != nil || !reflect.DeepEqual(cfg.Addrs, made.addrs()) {
		t.Errorf("got %+v, %v, want the addresses %v", cfg, err, made.addrs())
	}
	for _, file := range []string{cfg.CAFile, cfg.CertFile, cfg.KeyFile, filepath.Join(dir, "n2.toml"), filepath.Join(dir, certsDir, "n2.crt"), filepath.Join(dir, certsDir, "gossip.key")} {
		if _, err := os.Stat(file); err != nil {
			t.Error(err)
		}
	}
}

// TestAnUnfinishedPlanIsMadeAgain: the process that started it was killed.
func TestAnUnfinishedPlanIsMadeAgain(t *testing.T) {
	dir := t.TempDir()
	o := &Options{Nodes: 1, Port: takePort(t)}
	if _, err := makePlan(dir, o, reserve(t)); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(dir, PlanFile)); err != nil {
		t.Fatal(err)
	}
	writeFile(t, dir, filepath.Join(certsDir+".new", "ca.key"), "half")
	if _, err := makePlan(dir, o, reserve(t)); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(filepath.Join(dir, certsDir+".new")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want nothing half made left", err)
	}
}

func TestAPlanCannotBeChanged(t *testing.T) {
	pl := &plan{Nodes: 3, Shards: 6, Ports: []int{7400, 7401, 7402}}
	o := &Options{Nodes: 5, Shards: 0, Port: 7500}
	for _, c := range []struct{ flag, says string }{
		{"nodes", "--nodes 5, but the cluster in D was made with 3; 'manykv node add'"},
		{"shards", "--shards 0, but the cluster in D was made with 6, which cannot be changed"},
	} {
		err := pl.checkSame("D", o, func(flag string) bool { return flag == c.flag })
		if err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("got %v, want an error that says %q", err, c.says)
		}
	}
	counted := &plan{Nodes: 3, Ports: []int{7400, 7401, 7402}} // without --shards
	err := counted.checkSame("D", &Options{Shards: 9}, func(flag string) bool { return flag == "shards" })
	if want := "--shards 9, but the cluster in D was made with the default number"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want an error that says %q", err, want)
	}
	if err := pl.checkSame("D", o, func(string) bool { return false }); err != nil {
		t.Errorf("got %v when nothing was given", err)
	}
	same := &Options{Nodes: 3, Shards: 6, Port: 7400}
	if err := pl.checkSame("D", same, func(string) bool { return true }); err != nil {
		t.Errorf("got %v when the same was given", err)
	}
}

func TestADamagedPlanIsRefused(t *testing.T) {
	for _, text := range []string{"nodes = ", "nodes = 3\nports = [1]", "nodes = 0", "nodes = 1000"} {
		dir := t.TempDir()
		writeFile(t, dir, PlanFile, text)
		if pl, err := loadPlan(dir); err == nil || !strings.Contains(err.Error(), PlanFile) {
			t.Errorf("%q: got %+v, %v, want an error that names the file", text, pl, err)
		}
	}
}

// TestAClusterMovesToOtherPorts: other changes to its files are preserved.
func TestAClusterMovesToOtherPorts(t *testing.T) {
	dir := t.TempDir()
	open := func(o *Options, given ...string) (*Cluster, error) {
		c, err := Open(dir, o, func(option string) bool { return slices.Contains(given, option) })
		if err != nil {
			return nil, err
		}
		return c, c.Close()
	}
	c, err := open(&Options{Nodes: 2, Port: takePort(t)})
	if err != nil {
		t.Fatal(err)
	}
	taken, err := net.Listen("tcp", c.plan.addr(1))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = taken.Close() }()
	if _, err := open(&Options{}); err == nil || !strings.Contains(err.Error(), fmt.Sprintf("port %d of node n2 is in use", c.plan.Ports[1])) {
		t.Errorf("got %v, want that the port of n2 is taken", err)
	}
	file := filepath.Join(dir, "n2.toml")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, dir, "n2.toml", "# mine\ncache_bytes = 1048576\n"+string(text))
	moved, err := open(&Options{Port: takePort(t), HTTP: 9400, Redis: 6379, RedisMulti: "each"}, "port", "http", "redis", "redis-multi")
	if err != nil || slices.Contains(moved.plan.Ports, c.plan.Ports[0]) || slices.Contains(moved.plan.Ports, c.plan.Ports[1]) {
		t.Fatalf("got %+v, %v, want other ports than %v", moved, err, c.plan.Ports)
	}
	var n2 struct {
		server.Config
		Cache int `toml:"cache_bytes"`
	}
	text, err = os.ReadFile(file)
	if err == nil {
		err = toml.Unmarshal(text, &n2)
	}
	if err != nil || n2.Listen != moved.plan.addr(1) || !slices.Equal(n2.Join, moved.plan.addrs()) || n2.HTTP != "127.0.0.1:9401" || n2.Redis != "127.0.0.1:6380" || n2.RedisMulti != "each" || n2.Cache != 1<<20 || !strings.HasPrefix(string(text), "# mine\n") {
		t.Errorf("got %v and\n%s\nwant the new addresses in it", err, text)
	}
	if cfg, err := moved.client(); err != nil || !slices.Equal(cfg.Addrs, moved.plan.addrs()) {
		t.Errorf("got %v, %v, want %v", cfg.Addrs, err, moved.plan.addrs())
	}
	if again, err := open(&Options{Port: moved.plan.Ports[0]}, "port"); err != nil || !reflect.DeepEqual(again.plan, moved.plan) {
		t.Errorf("got %+v, %v, want nothing changed by the same port", again, err)
	}
}

func TestPortsRunOut(t *testing.T) {
	if ports, err := reserve(t).from(address.LastPort, 2); err == nil || !strings.Contains(err.Error(), "want 2") {
		t.Errorf("got %v, %v, want an error", ports, err)
	}
}

func TestAClusterIsNamedAfterItsDirectoryOrLocal(t *testing.T) {
	for dir, want := range map[string]string{
		"/x/prod-1": "prod-1", "/x/.manykv": "local", "/x/Prod": "local", "/": "local", "/x/" + strings.Repeat("a", 64): "local",
	} {
		if got := clusterName(dir); got != want {
			t.Errorf("%s: got %q, want %q", dir, got, want)
		}
	}
}

// TestACopyIsAnotherCluster: it has the ports and certificates of the original, but none of its nodes.
func TestACopyIsAnotherCluster(t *testing.T) {
	original, copied := t.TempDir(), filepath.Join(t.TempDir(), "copy")
	c := makeCluster(t, original, takePort(t))
	writeFile(t, original, "n1/LOCK", "")
	if err := os.CopyFS(copied, os.DirFS(original)); err != nil {
		t.Fatal(err)
	}
	port, err := net.ListenPacket("udp", c.plan.addr(0))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = port.Close() }()
	lock, err := os.Open(filepath.Join(original, "n1", "LOCK"))
	if err == nil {
		err = filelock.Exclusive(lock) // as the node does
	}
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = lock.Close() }()
	open := func(dir string) error {
		c, err := Open(dir, &Options{}, func(string) bool { return false })
		if err != nil {
			return err
		}
		return c.Close()
	}
	if err := open(original); err != nil {
		t.Errorf("with its own node: %v", err)
	}
	if err := open(copied); err == nil || !strings.Contains(err.Error(), "in use by another program") {
		t.Errorf("a copy with the original's node: got %v, want an error", err)
	}
}

func TestADirectoryIsLockedOnce(t *testing.T) {
	dir := t.TempDir()
	lock, err := lockDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := lockDir(dir); err == nil || !strings.Contains(err.Error(), "another 'manykv up' (pid "+strconv.Itoa(os.Getpid())+") runs in "+dir) {
		t.Errorf("got %v, want an error that names the other", err)
	}
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}
	lock, err = lockDir(dir)
	if err != nil {
		t.Fatalf("after it was given up: %v", err)
	}
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestAReasonIsWhatTheProgramSaidLast: restarting is pointless only if the program exited with an
// error.
func TestAReasonIsWhatTheProgramSaidLast(t *testing.T) {
	ended := func(script string) error { return exec.Command("sh", "-c", script).Run() }
	for _, c := range []struct {
		name, log string
		err       error
		want      string
	}{
		{"an error", "level=INFO msg=\"node started\"\nmanykv: start node n1: in use\n", ended("exit 1"), "start node n1: in use"},
		{"an error of lines", "manykv: not this\nmanykv: one\ntwo\nhint: three\n", ended("exit 1"), "one\n  two\n  hint: three"},
		{"killed", "manykv: not this\n", ended("kill -KILL $$"), ""},
		{"asked to stop", "level=INFO msg=\"node stopped\"\n", ended("exit 0"), ""},
		{"a crash", "panic: nil map\n\ngoroutine 1 [running]:\n", ended("exit 2"), ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			writeFile(t, dir, "n1.log", c.log)
			if got := (&node{log: filepath.Join(dir, "n1.log"), err: c.err}).reason(); got != c.want {
				t.Errorf("got %q after %v, want %q", got, c.err, c.want)
			}
		})
	}
}

func TestLastWordsAreTheLastLinesOfThisProcess(t *testing.T) {
	dir := t.TempDir()
	earlier := "of an earlier process\n"
	text := earlier
	for i := range 2 * tailLines {
		text += "line " + strconv.Itoa(i) + "\n"
	}
	writeFile(t, dir, "n1.log", text)
	c := &node{log: filepath.Join(dir, "n1.log"), logStart: int64(len(earlier))}
	if got := c.lastWords(); len(got) != tailLines || got[0] != "line 10" || got[9] != "line 19" {
		t.Errorf("got %q, want lines 10 to 19", got)
	}
	c.logStart = int64(len(text))
	if got := c.lastWords(); len(got) != 0 {
		t.Errorf("got %q, want nothing of a process that said nothing", got)
	}
}

func TestFewShardsStayFew(t *testing.T) {
	for shards, want := range map[int]string{0: "", 5: "off", 6: ""} {
		if got := (&plan{Nodes: 3, Shards: shards, Ports: []int{1, 2, 3}}).nodeConfig(0).AutoSplit; got != want {
			t.Errorf("%d shards on 3 nodes: auto_split is %q, want %q", shards, got, want)
		}
	}
}
