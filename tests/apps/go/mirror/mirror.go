// Mirror adds users, and keeps a file for each user of any copy in a local directory.
// Bug: after a restart it watches from now on, and misses the changes in between.
package main

import (
	"apps/app"
	"context"
	"fmt"
	"kvd"
	"log"
	"os"
	"path/filepath"
	"time"
)

const prefix = "{users}"

func addUsers(running context.Context, kv *kvd.Client) {
	for ; running.Err() == nil; time.Sleep(300 * time.Millisecond) {
		if _, err := kv.Put(running, fmt.Sprint(prefix, time.Now().UnixNano()), "active"); err != nil {
			log.Print("cannot add a user: ", err)
		}
	}
}

// mirror fills the directory and keeps it current, until an error.
func mirror(running context.Context, kv *kvd.Client, directory string, hasBug bool) error {
	users, pos, err := kv.Snapshot(running, prefix)
	if err != nil {
		return err
	}
	files, err := os.ReadDir(directory)
	app.Must(err)
	if hasBug && len(files) > 0 {
		users = nil // The directory has been filled before.
	}
	for _, user := range users {
		app.Must(os.WriteFile(filepath.Join(directory, user.Key), nil, 0o644))
	}
	watch, err := kv.WatchPrefix(running, prefix, pos)
	if err != nil {
		return err
	}
	for {
		event, err := watch.Next(running)
		if err != nil {
			return err
		}
		app.Must(os.WriteFile(filepath.Join(directory, event.Key), nil, 0o644))
	}
}

func run(running context.Context, kv *kvd.Client, hasBug bool) {
	directory := filepath.Join(os.Getenv("KVJEPSEN_DIR"), "mirror"+os.Getenv("KVJEPSEN_COPY"))
	app.Must(os.MkdirAll(directory, 0o755))
	go addUsers(running, kv)
	for ; running.Err() == nil; time.Sleep(500 * time.Millisecond) {
		log.Print("the mirror has stopped: ", mirror(running, kv, directory, hasBug))
	}
}

// check allows a mirror to lag, but not to have a user that is newer than one that it
// lacks, by both name and revision. Snapshots come in the first order, and events in the second.
func check(kv *kvd.Client) {
	users, _, err := kv.Snapshot(context.Background(), prefix)
	app.Must(err)
	directories, err := filepath.Glob(filepath.Join(os.Getenv("KVJEPSEN_DIR"), "mirror*"))
	app.Must(err)
	for _, directory := range directories {
		var oldestMissing *kvd.Item
		for i, user := range users {
			_, err := os.Stat(filepath.Join(directory, user.Key))
			if err != nil && oldestMissing == nil {
				oldestMissing = &users[i]
			} else if err == nil && oldestMissing != nil && user.Rev > oldestMissing.Rev {
				log.Fatalf("%s has skipped the user %s", filepath.Base(directory), oldestMissing.Key)
			}
		}
	}
}

func main() { app.Main(run, check) }
