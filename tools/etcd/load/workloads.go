package main

import (
	crand "crypto/rand"
	"fmt"
	"log"
	"math/rand/v2"

	clientv3 "go.etcd.io/etcd/client/v3"
)

var workloads = map[string]func(pool) result{
	"put": put, "fill": fill, "guarded": guardedPut, "overload": overload,
}

func key(index int) string { return fmt.Sprintf("/bench/key/%08d", index) }

// randomValues returns a source of incompressible values that differ from each other.
func randomValues() func() string {
	const offsets = 1 << 22
	bytes := make([]byte, *valueBytes+offsets)
	must(crand.Read(bytes))
	text := string(bytes)
	return func() string { return text[rand.IntN(offsets):][:*valueBytes] }
}

func revision(client *clientv3.Client) int64 { return must(client.Get(ctx, "/")).Header.Revision }

// measureWrites checks that each operation created one revision.
func measureWrites(p pool, write func(caller int)) result {
	before := revision(p[0])
	r := closedLoop(write)
	if written := revision(p[0]) - before; written != int64(r.Operations) {
		log.Fatalf("%d writes were acknowledged, but the revision grew by %d", r.Operations, written)
	}
	return r
}

func put(p pool) result {
	value := randomValues()
	return measureWrites(p, func(caller int) { must(p.of(caller).Put(ctx, key(rand.IntN(*items)), value())) })
}

// fill writes each key once.
func fill(p pool) result {
	value := randomValues()
	inParallel(*clients, func(caller int) {
		for index := caller; index < *items; index += *clients {
			must(p.of(caller).Put(ctx, key(index), value()))
		}
	})
	return result{Operations: *items}
}
