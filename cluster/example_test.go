package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/kv"
)

// This program runs a cluster of one node. These commands create its certificates:
//
//	manykv cert ca --cluster embedded
//	manykv cert node n1
//	manykv cert client app --addr 127.0.0.1:7400
//
// For three nodes, set Join to their addresses and BootstrapExpect to 3 in each program.
func Example() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	node, err := cluster.Open(cluster.Config{
		DataDir: "data",
		Listen:  "127.0.0.1:7400", BootstrapExpect: 1,
		CAFile: "certs/ca.crt", CertFile: "certs/n1.crt", KeyFile: "certs/n1.key", GossipKeyFile: "certs/gossip.key",
		Logger: slog.Default(),
	})
	if err != nil {
		return err
	}
	defer func() { // transfers leaderships to other nodes, if there are any
		closing, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if err := node.Close(closing); err != nil {
			log.Print(err)
		}
	}()

	// Programs read and write data through a client, also in the same process.
	cfg, err := client.LoadConfig("certs/client.toml")
	if err != nil {
		return err
	}
	c, err := client.Open(ctx, cfg) // waits until the cluster has formed
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.CreateBucket(ctx, "files"); err != nil && !errors.Is(err, kv.ErrExists) {
		return err
	}
	fmt.Println("node", node.Name(), "serves at", node.Addr())

	select {
	case <-ctx.Done():
		return nil
	case <-node.Done(): // for example because a write to disk failed
		return node.Err()
	}
}
