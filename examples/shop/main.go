// Command shop is a small web shop that stores its data in dialkv. Run several behind a load
// balancer.
//
//	kvctl cluster start -n 3
//	kvctl keyspace create stock --mode cp
//	kvctl keyspace create carts --mode ap --conflict set
//	go run ./examples/shop --seeds "$(kvctl cluster seeds)"
//
//	curl -X PUT    '127.0.0.1:8080/stock/teapot?left=3'
//	curl -X POST   127.0.0.1:8080/carts/ann/teapot
//	curl           127.0.0.1:8080/carts/ann
//	curl -X PUT    '127.0.0.1:8080/orders/teapot/o-17?user=ann'
//	curl           127.0.0.1:8080/stock/teapot
//
// On the smaller side of a partition it still fills carts, shows the last known stock, marked as
// such, and sells nothing. /metrics has the metrics of the client, including a sample of stale reads.
package main

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clientprom"
)

func main() {
	listen := flag.String("listen", "127.0.0.1:8080", "address of the shop")
	seeds := flag.String("seeds", "127.0.0.1:7400", "comma-separated addresses of some nodes, from kvctl cluster seeds")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *listen, strings.Split(*seeds, ",")); err != nil {
		fmt.Fprintf(os.Stderr, "shop: %v\n", err)
		os.Exit(1)
	}
}

// run serves until ctx ends, and completes the requests in progress.
func run(ctx context.Context, listen string, seeds []string) error {
	observe, err := clientprom.Observe(prometheus.DefaultRegisterer)
	if err != nil {
		return err
	}
	c, err := client.Open(ctx, client.Config{Seeds: seeds, Observe: observe, SampleStaleness: 0.01})
	if err != nil {
		return err
	}
	defer c.Close()
	shop, err := New(ctx, c)
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	mux.Handle("/", shop)
	mux.Handle("GET /metrics", promhttp.Handler())
	server := &http.Server{Addr: listen, Handler: mux, ReadTimeout: 5 * time.Second, WriteTimeout: 10 * time.Second}
	ended := make(chan error, 1)
	go func() { ended <- server.ListenAndServe() }()
	fmt.Printf("the shop is open at http://%s\n", listen)
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	return server.Shutdown(last)
}
