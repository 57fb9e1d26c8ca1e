// tests/e2e/paused_client/main.go ENDPOINTS PREFIX - as paused_client.py, for the Go client.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"kvd"
)

func must[T any](result T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return result
}

func main() {
	ctx, prefix := context.Background(), os.Args[2]
	var clients [4]*kvd.Client
	for i := range clients {
		clients[i] = must(kvd.New(kvd.Config{Endpoints: os.Args[1], Ordered: true, Timeout: 20 * time.Second}))
		for _, key := range []string{"count", "order", "deleted", "tree/leaf"} {
			must(clients[i].Put(ctx, prefix+key, "0"))
		}
	}
	fmt.Println("ready")
	must(fmt.Scanln())
	must(clients[0].Incr(ctx, prefix+"count", 1))
	must(clients[1].Put(ctx, prefix+"order", "placed"))
	must(clients[2].Delete(ctx, prefix+"deleted"))
	must(clients[3].DeletePrefix(ctx, prefix+"tree/"))
}
