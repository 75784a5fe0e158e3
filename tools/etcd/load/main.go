// The load generator of `npm run bench -- overload`. It drives any etcd-compatible cluster with etcd's Go client,
// verifies the outcome, and prints one line of JSON.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

var (
	endpoints   = flag.String("endpoints", "", "comma-separated client addresses")
	name        = flag.String("workload", "put", "put, fill, guarded or overload")
	clients     = flag.Int("clients", 1, "concurrent callers")
	connections = flag.Int("connections", 0, "client objects, each connected to all endpoints (default: one per caller)")
	items       = flag.Int("items", 1, "keys")
	valueBytes  = flag.Int("value-bytes", 256, "size of a value")
	seconds     = flag.Float64("seconds", 600, "stop after this time")
	rate        = flag.Float64("rate", 0, "overload: requests to start per second")
)

var ctx = context.Background()

type result struct {
	Operations int     `json:"operations"`
	Failed     int64   `json:"failed"`
	ElapsedMs  float64 `json:"elapsedMs"`
}

type pool []*clientv3.Client

func (p pool) of(caller int) *clientv3.Client { return p[caller%len(p)] }

func main() {
	flag.Parse()
	workload, ok := workloads[*name]
	if !ok {
		log.Fatalf("unknown workload %q: see -help", *name)
	}
	if *endpoints == "" {
		log.Fatal("-endpoints is missing")
	}
	fmt.Println(string(must(json.Marshal(workload(connect())))))
}

func connect() pool {
	if *connections == 0 {
		*connections = *clients
	}
	p := make(pool, *connections)
	for i := range p {
		p[i] = must(clientv3.New(clientv3.Config{Endpoints: strings.Split(*endpoints, ","), Logger: zap.NewNop()}))
		revision(p[i])
	}
	return p
}

// closedLoop has each caller start its next operation when the previous one has finished.
func closedLoop(operation func(caller int)) result {
	var operations atomic.Int64
	start := time.Now()
	inParallel(*clients, func(caller int) {
		for ; time.Since(start).Seconds() < *seconds; operations.Add(1) {
			operation(caller)
		}
	})
	return result{Operations: int(operations.Load()), ElapsedMs: ms(time.Since(start))}
}

func inParallel(count int, work func(index int)) {
	var group sync.WaitGroup
	for index := range count {
		group.Go(func() { work(index) })
	}
	group.Wait()
}

func ms(d time.Duration) float64 { return d.Seconds() * 1000 }

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
