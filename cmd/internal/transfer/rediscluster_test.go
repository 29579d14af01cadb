package transfer

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http/httptest"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/cmd/internal/transfer/transfertest"
	"github.com/manykv/manykv/gateway/redis/realredis"
	"github.com/manykv/manykv/internal/freeport"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// clusterNode is a node of a real Redis Cluster.
type clusterNode struct {
	*resp.Conn
	server resp.Server
	id     string
}

// clusterKeys is the number of keys in the cluster of startRedisCluster: several pages for each primary.
const clusterKeys = 5 * batchKeys

// startRedisCluster starts two primaries with half of the slots each, and a replica of the first. They need a password.
func startRedisCluster(t *testing.T, options func(node int) []string) (nodes [3]clusterNode) {
	t.Helper()
	bus, err := freeport.Row(len(nodes))
	testkit.Must(t, err)
	for i := range nodes {
		args := strings.Fields("--cluster-enabled yes --cluster-node-timeout 600000 --cluster-require-full-coverage no " +
			"--requirepass secret --masterauth secret --cluster-port " + strconv.Itoa(bus+i))
		if options != nil {
			args = append(args, options(i)...)
		}
		n := &nodes[i]
		n.server = resp.Server{Addr: realredis.Start(t, args...), Password: "secret", Timeout: time.Minute}
		n.Conn, err = resp.Dial(t.Context(), n.server, 1<<20)
		testkit.Must(t, err)
		t.Cleanup(n.Close)
		id, err := n.Do("CLUSTER", "MYID")
		testkit.Must(t, err)
		n.id = fmt.Sprintf("%s", id)
		do(t, n.Conn, "CLUSTER", "SET-CONFIG-EPOCH", strconv.Itoa(i+1))
	}
	do(t, nodes[0].Conn, "CLUSTER", "ADDSLOTSRANGE", "0", "8191")
	do(t, nodes[1].Conn, "CLUSTER", "ADDSLOTSRANGE", "8192", "16383")
	for i, n := range nodes {
		host, port, _ := net.SplitHostPort(n.server.Addr)
		for _, other := range nodes[:i] {
			do(t, other.Conn, "CLUSTER", "MEET", host, port, strconv.Itoa(bus+i))
		}
	}
	for _, n := range nodes {
		testkit.Await(t, "the Redis Cluster forms", func() bool {
			info, _ := n.Do("CLUSTER", "INFO")
			text := fmt.Sprintf("%s", info)
			return strings.Contains(text, "cluster_state:ok") && strings.Contains(text, "cluster_slots_ok:16384")
		})
	}
	do(t, nodes[2].Conn, "CLUSTER", "REPLICATE", nodes[0].id)
	for _, n := range nodes[:2] {
		for i := range clusterKeys {
			n.Send("SET", fmt.Sprint("k", i), strconv.Itoa(i))
		}
		for range clusterKeys {
			if _, err := n.Receive(); !isRefusal(err, "MOVED") {
				testkit.Must(t, err)
			}
		}
	}
	return nodes
}

// moveEmptySlot gives slot 1, which has none of the keys, to another primary.
func moveEmptySlot(from, to clusterNode) error {
	_, importing := to.Do("CLUSTER", "SETSLOT", "1", "IMPORTING", from.id)
	_, taken := to.Do("CLUSTER", "SETSLOT", "1", "NODE", to.id)
	_, given := from.Do("CLUSTER", "SETSLOT", "1", "NODE", to.id)
	return errors.Join(importing, taken, given)
}

func mustImportCluster(t *testing.T, server resp.Server) {
	t.Helper()
	m := transfertest.New()
	sum, err := importRedis(t, Config{}, server, m, StateFile{})
	if err != nil || sum.Keys != clusterKeys || len(m.Values) != clusterKeys || string(m.Values["stored k7"]) != "7" {
		t.Errorf("from %s: got %+v, %v and %d keys, want %d", server.Addr, sum, err, len(m.Values), clusterKeys)
	}
}

func TestARedisClusterIsImportedWhollyOrNotAtAll(t *testing.T) {
	t.Parallel()
	nodes := startRedisCluster(t, nil)
	a, b := nodes[0], nodes[1]
	refused := func(m *transfertest.Memory, state StateFile, says string) {
		t.Helper()
		_, err := importRedis(t, Config{Parallel: 1}, a.server, m, state)
		if err == nil || !strings.Contains(err.Error(), says) || errors.As(err, new(Stopped)) {
			t.Errorf("got %v, want %q, and that it cannot go on", err, says)
		}
	}
	for _, n := range nodes {
		mustImportCluster(t, n.server)
		do(t, n.Conn, "ACL", "SETUSER", "reader", "on", ">word", "~*", "+@read", "+cluster|nodes")
	}
	reader := b.server
	reader.User, reader.Password = "reader", "word"
	mustImportCluster(t, reader)

	// stop fails an import in the second primary's keys.
	stop := func() (*transfertest.Memory, StateFile) {
		m, state := transfertest.New(), StateFile{Name: filepath.Join(t.TempDir(), "state"), Bucket: "files", BucketID: "1-1"}
		written := 0
		m.Before = func(_, keys int) error {
			written += keys
			if written > clusterKeys-batchKeys/10 {
				return kv.ErrNoSuchStore // which is final
			}
			return nil
		}
		if _, err := importRedis(t, Config{Parallel: 1}, a.server, m, state); !errors.As(err, new(Stopped)) {
			t.Fatalf("got %v, want that it can go on", err)
		}
		m.Before = nil
		return m, state
	}
	m, state := stop()
	if sum, err := importRedis(t, Config{}, a.server, m, state); err != nil || len(m.Values) != clusterKeys || sum.Keys >= clusterKeys/2 {
		t.Errorf("resumed: got %+v, %v and %d keys, want %d, most of them from before", sum, err, len(m.Values), clusterKeys)
	}

	m, state = stop()
	moving := transfertest.New()
	move := sync.OnceValue(func() error { return moveEmptySlot(a, b) })
	moving.Before = func(int, int) error { return move() }
	refused(moving, StateFile{}, "have changed during the import")
	refused(m, state, "slots have moved")

	do(t, b.Conn, "CLUSTER", "SETSLOT", "9000", "MIGRATING", a.id)
	refused(m, StateFile{}, "slots are moving")
	do(t, b.Conn, "CLUSTER", "SETSLOT", "9000", "STABLE")
	mustImportCluster(t, a.server)

	do(t, b.Conn, "CLUSTER", "DELSLOTS", "9000")
	refused(m, StateFile{}, "slot 9000 of the Redis Cluster has 0 primaries")

	_, _ = b.Do("SHUTDOWN", "NOSAVE") // which has no reply
	refused(m, StateFile{}, "primary "+b.server.Addr)
}

// The nodes announce a name that their certificate lacks, as in some managed clusters.
func TestARedisClusterIsImportedWithTLS(t *testing.T) {
	t.Parallel()
	web := httptest.NewTLSServer(nil) // for its certificate, which is valid for 127.0.0.1
	web.Close()
	key, err := x509.MarshalPKCS8PrivateKey(web.TLS.Certificates[0].PrivateKey)
	testkit.Must(t, err)
	dir := t.TempDir()
	writeFile(t, dir, "pem", append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...))
	file := filepath.Join(dir, "pem")
	port, err := freeport.Row(3)
	testkit.Must(t, err)
	nodes := startRedisCluster(t, func(i int) []string {
		secure := strconv.Itoa(port + i)
		return []string{
			"--tls-port", secure, "--tls-cert-file", file, "--tls-key-file", file, "--tls-auth-clients", "no",
			"--cluster-announce-port", secure, "--cluster-announce-tls-port", secure, "--cluster-announce-hostname", "localhost",
		}
	})
	server := nodes[0].server
	server.Addr, server.TLS = fmt.Sprint("127.0.0.1:", port), &tls.Config{ServerName: "127.0.0.1", RootCAs: x509.NewCertPool()}
	server.TLS.RootCAs.AddCert(web.Certificate())
	mustImportCluster(t, server)
}

func TestAUserWhoMayOnlyReadImportsASingleServer(t *testing.T) {
	server, c := startRedis(t)
	fill(t, c, 3)
	do(t, c, "ACL", "SETUSER", "reader", "on", ">word", "~*", "+@read", "+select")
	server.User, server.Password = "reader", "word"
	if sum, err := importRedis(t, Config{}, server, transfertest.New(), StateFile{}); err != nil || sum.Keys != 3 {
		t.Errorf("got %+v, %v, want 3 keys", sum, err)
	}
}

const redisNodesText = "a ::1:7000@17000,one.example,shard-id=5 myself,master - 0 0 3 connected 0-99 200 [7->-b]\n" +
	"b :7001@17001 slave a 0 0 3 connected\n"

func TestRedisNodesAreParsed(t *testing.T) {
	want := []redisNode{
		{id: "a", ip: "::1", hostname: "one.example", port: "7000", myself: true, primary: true, epoch: "3", slots: [][2]int{{0, 99}, {200, 200}}, moving: true},
		{id: "b", port: "7001", epoch: "3"},
	}
	if got, err := parseRedisNodes(redisNodesText); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
	for _, wrong := range []string{"a", "a b master - 0 0 3 connected", "a :1 master - 0 0 3 connected 16384", "a :1 master - 0 0 3 connected -1"} {
		if got, err := parseRedisNodes(wrong); err == nil {
			t.Errorf("%q: got %+v, want an error", wrong, got)
		}
	}
}

func FuzzRedisNodes(f *testing.F) {
	f.Add(redisNodesText)
	f.Fuzz(func(t *testing.T, text string) {
		nodes, _ := parseRedisNodes(text)
		for _, n := range nodes {
			for _, r := range n.slots {
				if r[0] < 0 || r[0] > r[1] || r[1] >= redisSlots {
					t.Fatalf("got the slots %v", r)
				}
			}
		}
	})
}
