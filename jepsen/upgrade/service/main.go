// Command service is a user's service that opens each bucket once, and keeps the handle.
// `make test-upgrade` builds it with released and current packages, and keeps it running through recoveries.
//
//	service CONFIG HOST:PORT direct|through
//
// It serves get-many and set-many as the HTTP API does. POST /reopen drops its handles, but keeps its
// client. SIGHUP reloads its certificates.
package main

import (
	"context"
	"encoding/json"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/kv"
)

// callTime is short, so that calls begin in every phase of a recovery.
const callTime = 2 * time.Second

type pair struct{ Key, Value string }

type service struct {
	client  *client.Client
	handles sync.Map // *client.Bucket by name
}

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: service CONFIG HOST:PORT direct|through")
	}
	cfg, err := client.LoadConfig(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	cfg.Through = os.Args[3] == "through"
	cfg.Timeout = time.Minute
	c, err := client.Open(context.Background(), cfg)
	if err != nil {
		log.Fatal(err)
	}
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	go func() {
		for range hangups {
			if err := c.RenewCertificates(); err != nil {
				log.Fatal(err)
			}
		}
	}()
	s := &service{client: c}
	http.HandleFunc("POST /reopen", func(http.ResponseWriter, *http.Request) { s.handles.Clear() })
	http.HandleFunc("POST /v1/buckets/{call}", func(w http.ResponseWriter, r *http.Request) {
		if err := s.call(w, r); err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
		}
	})
	log.Fatal(http.ListenAndServe(os.Args[2], nil))
}

func (s *service) bucket(ctx context.Context, name string) (*client.Bucket, error) {
	if b, ok := s.handles.Load(name); ok {
		return b.(*client.Bucket), nil
	}
	b, err := s.client.Bucket(ctx, name)
	if err == nil {
		s.handles.Store(name, b)
	}
	return b, err
}

func (s *service) call(w http.ResponseWriter, r *http.Request) error {
	ctx, cancel := context.WithTimeout(r.Context(), callTime)
	defer cancel()
	name, op, _ := strings.Cut(r.PathValue("call"), ":")
	b, err := s.bucket(ctx, name)
	if err != nil {
		return err
	}
	if op == "set-many" {
		var body []pair
		if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
			return err
		}
		var pairs []kv.Pair
		for _, p := range body {
			pairs = append(pairs, kv.Pair{Key: p.Key, Value: []byte(p.Value)})
		}
		return b.SetMany(ctx, pairs)
	}
	var keys []string
	if err := json.NewDecoder(r.Body).Decode(&keys); err != nil {
		return err
	}
	pairs, err := b.GetMany(ctx, keys)
	if err != nil {
		return err
	}
	found := make([]*pair, len(pairs))
	for i, p := range pairs {
		if p != nil {
			found[i] = &pair{p.Key, string(p.Value)}
		}
	}
	return json.NewEncoder(w).Encode(found)
}
