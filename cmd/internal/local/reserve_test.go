package local

import (
	"path/filepath"
	"strconv"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

func reserve(t *testing.T) *reservations {
	r := new(reservations)
	t.Cleanup(func() { testkit.Must(t, r.release()) })
	return r
}

// No node runs, so all these ports are free.
func TestOpenClustersShareNoPort(t *testing.T) {
	first, owners := takePort(t), make(map[int]int)
	for i, port := range []int{first, first, AnyPort, AnyPort} {
		c, err := Open(filepath.Join(t.TempDir(), strconv.Itoa(i)), &Options{Nodes: 2, Port: port, HTTP: AnyPort, Redis: AnyPort}, nil)
		testkit.Must(t, err)
		defer c.Close()

		pl := c.plan
		for _, port := range append([]int{pl.HTTP, pl.HTTP + 1, pl.Redis, pl.Redis + 1}, pl.Ports...) {
			if owner, taken := owners[port]; taken || port <= 0 {
				t.Errorf("cluster %d has port %d, like cluster %d", i, port, owner)
			}
			owners[port] = i
		}
	}
}
