// Registry keeps a service registered under a lease, and looks it up as its callers do.
// Bug: it does not register again after its lease has expired.
package main

import (
	"apps/app"
	"context"
	"errors"
	"fmt"
	"kvd"
	"log"
	"os"
	"sync/atomic"
	"time"
)

// So many lookups take longer than a registration that runs into the client's timeout.
const missesMax = 60

var ctx = context.Background()

// hasFailed says that a registration has failed, which excuses the misses so far.
var hasFailed atomic.Bool

func register(kv *kvd.Client, name string, hasBug bool) {
	for ; ; time.Sleep(500 * time.Millisecond) {
		lease, err := kv.Lease(ctx, name, 10*time.Second)
		if err != nil {
			log.Print("no lease: ", err)
			hasFailed.Store(true)
			continue
		}
		if _, err := lease.Put(ctx, name, "10.0.0.7:80"); err != nil {
			log.Print("not registered: ", err)
			hasFailed.Store(true)
			lease.Release()
			hasFailed.Store(true)
			continue
		}
		if hasBug {
			return
		}
		<-lease.Lost()
	}
}

func run(running context.Context, kv *kvd.Client, hasBug bool) {
	name := fmt.Sprintf("{web}%d", os.Getpid())
	go register(kv, name, hasBug)
	// After the faults, it goes on until the service is found or has been missed too often.
	for misses := 0; running.Err() == nil || misses > 0; time.Sleep(200 * time.Millisecond) {
		_, err := kv.Get(ctx, name)
		if errors.Is(err, kvd.ErrNotFound) {
			misses++
		} else if err == nil {
			misses = 0
		}
		if hasFailed.Swap(false) && misses > 1 {
			misses = 1
		}
		if misses > missesMax {
			log.Fatalf("the service runs, but %s is not registered", name)
		}
	}
}

func main() { app.Main(run, nil) }
