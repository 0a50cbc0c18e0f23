// This program is built with the client of a release. It uses the keyspace jobs through the seed in its argument,
// directly and with Config.At, while the test migrates it. It exits when its input is closed.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"sync"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/store"
)

const keys = 20

func must[T any](v T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return v
}

func main() {
	ctx := context.Background()
	running, stop := context.WithCancel(ctx)
	var all sync.WaitGroup
	for _, at := range []string{"", "n1"} {
		k := must(client.Open(ctx, client.Config{Seeds: os.Args[1:], At: at, Timeout: time.Minute})).Keyspace("jobs")
		for i := range keys {
			must(k.Put(ctx, fmt.Sprint("fixed/", i), nil))
		}
		w := must(k.Watch(ctx, store.WatchQuery{Key: "quiet"}))
		all.Go(func() {
			for want, last := int64(1), false; !last; want++ {
				last = running.Err() != nil
				if sum, _, err := k.Increment(ctx, "sum"+at, 1); sum != want {
					log.Fatalf("at %q: the sum is %d, want %d: %v", at, sum, want, err)
				}
				if n, err := k.Count(ctx, store.Query{Prefix: "fixed/"}); n != keys && (at == "" || !errors.Is(err, store.NoSuchKeyspace)) {
					log.Fatalf("at %q: %d keys: %v", at, n, err)
				}
			}
			limit, cancel := context.WithTimeout(ctx, time.Minute)
			defer cancel()
			if _, err := w.Next(limit); !errors.Is(err, store.Compacted) {
				log.Fatalf("at %q: the watch: %v", at, err)
			}
		})
	}
	fmt.Println()
	must(io.ReadAll(os.Stdin))
	stop()
	all.Wait()
}
