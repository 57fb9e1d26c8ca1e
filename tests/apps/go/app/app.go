// Package app has what the Go applications share: their argument, client and running time.
package app

import (
	"context"
	"kvd"
	"log"
	"os"
	"time"
)

// Main calls run for the argument "bug" or "fixed", and check, which may be nil, for
// "check". The context of run ends with the faults.
func Main(run func(running context.Context, kv *kvd.Client, hasBug bool), check func(kv *kvd.Client)) {
	log.SetFlags(0)
	kv, err := kvd.New(kvd.Config{})
	Must(err)
	duration, err := time.ParseDuration(os.Getenv("KVJEPSEN_SECONDS") + "s")
	Must(err)
	running, cancel := context.WithTimeout(context.Background(), duration)
	defer cancel()

	switch mode := os.Args[len(os.Args)-1]; {
	case mode == "bug" || mode == "fixed":
		run(running, kv, mode == "bug")
	case mode == "check" && check != nil:
		check(kv)
	default:
		log.Fatalf("usage: %s bug|fixed|check", os.Args[0])
	}
}

// Must ends the program if err is not nil.
func Must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
