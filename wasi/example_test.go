package wasi_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/wasi"
)

// Call a function of a component, with buckets in memory.
func Example() {
	ctx := context.Background()
	binary, err := os.ReadFile("../examples/conformance/draft2.wasm")
	if err != nil {
		log.Print(err)
		return
	}
	host, err := wasi.Open(ctx, wasi.Config{})
	if err != nil {
		log.Print(err)
		return
	}
	defer host.Close(ctx)
	guest, err := host.Compile(ctx, binary)
	if err != nil {
		log.Print(err)
		return
	}

	store := wasi.NewMemory(kv.Limits{})
	text, err := guest.Invoke(ctx, wasi.Process{Open: store.Open}, "hello", wasi.ReturnsKnown)
	if err != nil {
		log.Print(err)
		return
	}
	fmt.Println(text)
	// Output:
	// conformance/hello/c = three
	// conformance/hello/nothing is not there
	// conformance/hello/a = one
	// conformance/hello/b = two
}

// Run a program on two buckets of a cluster, for at most ten seconds.
func ExampleBuckets() {
	var (
		c     *client.Client // a connection to the cluster
		guest *wasi.Guest    // from Host.Compile
	)
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()

	// The guest opens "" and "settings", and may only read the second.
	open := wasi.Buckets(c, map[string]string{"": "files", "settings": "app"}).ReadOnly("settings")
	err := guest.Run(ctx, wasi.Process{Open: open, Args: []string{"report", "--daily"}, Stdout: os.Stdout, Stderr: os.Stderr})
	if err != nil {
		log.Print(err)
	}
}

// Check an uploaded guest without running it.
func ExampleHost_Inspect() {
	ctx := context.Background()
	binary, err := os.ReadFile("../examples/visitors-rust/visitors.wasm")
	if err != nil {
		log.Print(err)
		return
	}
	host, err := wasi.Open(ctx, wasi.Config{})
	if err != nil {
		log.Print(err)
		return
	}
	defer host.Close(ctx)

	report, err := host.Inspect(ctx, binary)
	if err != nil {
		log.Print(err)
		return
	}
	fmt.Println("component:", report.Component)
	fmt.Println("serves HTTP:", report.HTTP)
	fmt.Println("problem:", report.Problem)
	// Output:
	// component: true
	// serves HTTP: true
	// problem: <nil>
}
