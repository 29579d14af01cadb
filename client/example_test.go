package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/kv"
)

// With `manykv up` running in the same directory.
func Example() {
	ctx := context.Background()
	cfg, err := client.LoadConfig("") // .manykv/client.toml, or MANYKV_CONFIG
	if err != nil {
		log.Fatal(err)
	}
	c, err := client.Open(ctx, cfg)
	if err != nil {
		log.Fatal(err)
	}
	b, err := c.EnsureBucket(ctx, "files", kv.BucketOptions{})
	if err != nil {
		log.Fatal(err)
	}
	if err := b.SetMany(ctx, []kv.Pair{{Key: "a", Value: []byte("1")}, {Key: "b", Value: []byte("2")}}); err != nil {
		log.Fatal(err) // a *kv.BatchError has each key's outcome: applied, not applied or unknown
	}
	pairs, err := b.GetMany(ctx, []string{"b", "none", "a"}) // in this order; nil for a missing key
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(string(pairs[0].Value), pairs[1] == nil, string(pairs[2].Value))
	if err := c.Close(); err != nil {
		log.Fatal(err)
	}
	// Output: 2 true 1
}

func ExampleBucket_Keys() {
	var b *client.Bucket // from Client.Bucket
	for key, err := range b.Keys(context.Background(), "logs/") {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(key)
	}
}

// must keeps the examples short.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func ExampleClient_EnsureBucket() {
	ctx := context.Background()
	c := must(client.Open(ctx, must(client.LoadConfig(""))))
	defer c.Close()

	for range 2 { // only the first call creates it
		b := must(c.EnsureBucket(ctx, "logs", kv.BucketOptions{Ordered: true}))
		fmt.Println(b.Name())
	}
	// Output:
	// logs
	// logs
}

func ExampleBucket_SetBulk() {
	ctx := context.Background()
	c := must(client.Open(ctx, must(client.LoadConfig(""))))
	defer c.Close()
	b := must(c.EnsureBucket(ctx, "squares", kv.BucketOptions{}))

	var keys []string
	var pairs []kv.Pair
	for i := range 12_000 { // too many for SetMany
		keys = append(keys, fmt.Sprint(i))
		pairs = append(pairs, kv.Pair{Key: keys[i], Value: fmt.Append(nil, i*i)})
	}
	err := b.SetBulk(ctx, pairs)
	if errors.Is(err, kv.ErrUnknown) {
		_, err = c.Settle(context.WithoutCancel(ctx), err) // ctx may have ended
	}
	fmt.Println(len(kv.NotApplied(err, pairs)), "not applied,", len(kv.Unknown(err, pairs)), "unknown")

	got := must(b.GetBulk(ctx, keys))
	fmt.Println(string(got[11_000].Value))
	fmt.Println(b.DeleteBulk(ctx, keys))
	// Output:
	// 0 not applied, 0 unknown
	// 121000000
	// <nil>
}

func ExampleBucket_Update() {
	ctx := context.Background()
	c := must(client.Open(ctx, must(client.LoadConfig(""))))
	defer c.Close()
	b := must(c.EnsureBucket(ctx, "carts", kv.BucketOptions{}))

	for _, item := range []string{"tea", "milk"} {
		err := b.Update(ctx, "ann", func(cart []byte, found bool) ([]byte, error) {
			if found {
				cart = append(cart, ',')
			}
			return append(cart, item...), nil
		})
		if errors.Is(err, kv.ErrUnknown) { // another Update might add the item twice
			_, err = c.Settle(context.WithoutCancel(ctx), err)
		}
		if err != nil {
			panic(err)
		}
	}
	cart, _, err := b.Get(ctx, "ann")
	fmt.Println(string(cart), err)
	// Output: tea,milk <nil>
}

func ExampleConfig_certificates() {
	// A real program would get these from its secret manager.
	files := must(client.LoadConfig(""))
	caPEM := must(os.ReadFile(files.CAFile))
	certPEM := must(os.ReadFile(files.CertFile))
	keyPEM := must(os.ReadFile(files.KeyFile))

	c := must(client.Open(context.Background(), client.Config{
		Addrs:        files.Addrs,
		Certificates: func() (ca, cert, key []byte, err error) { return caPEM, certPEM, keyPEM, nil },
	}))
	defer c.Close()
	fmt.Println("connected")
	// Output: connected
}

// This client chooses its source address. The DialContext of a SOCKS proxy fits as well.
func ExampleConfig_dial() {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}}
	cfg := must(client.LoadConfig(""))
	cfg.Dial = dialer.DialContext

	c := must(client.Open(context.Background(), cfg))
	defer c.Close()
	fmt.Println("connected")
	// Output: connected
}

func ExampleBucket_GetPartial() {
	c := must(client.Open(context.Background(), must(client.LoadConfig(""))))
	defer c.Close()
	b := must(c.EnsureBucket(context.Background(), "features", kv.BucketOptions{}))
	if err := b.Set(context.Background(), "ann", []byte("0.7")); err != nil {
		panic(err)
	}

	ctx, cancel := context.WithTimeout(context.Background(), time.Minute) // how long to wait for a shard that is down
	defer cancel()
	found, missing, unread, err := b.GetPartial(ctx, []string{"ann", "bob"})
	if err != nil {
		log.Printf("using defaults for %q, which may exist: %v", unread, err)
	}
	fmt.Printf("%s %s\n", found, missing)
	// Output: [{ann 0.7}] [bob]
}

func ExampleOpenLazy() {
	c := must(client.OpenLazy(must(client.LoadConfig("")))) // no node needs to be up yet
	defer c.Close()
	b := c.LazyBucket("not-created-yet")

	_, _, err := b.Get(context.Background(), "ann") // waits for a node
	fmt.Println(errors.Is(err, kv.ErrNoSuchStore))
	// Output: true
}

func ExampleConfig_onCall() {
	ctx := context.Background()
	cfg := must(client.LoadConfig(""))
	cfg.OnCall = func(_ context.Context, call client.CallInfo) { // a real program adds call.Duration to a histogram
		fmt.Println(call.Op, call.Bucket, call.Keys, kv.CodeOf(call.Err))
	}
	c := must(client.Open(ctx, cfg))
	defer c.Close()
	must(must(c.EnsureBucket(ctx, "measured", kv.BucketOptions{})).GetMany(ctx, []string{"a", "b"}))
	// Output: get-many measured 2 ok
}
