// Scheduler starts numbered jobs while it is the leader.
// Bug: the leader ignores the loss of its lock.
package main

import (
	"apps/app"
	"context"
	"fmt"
	"kvd"
	"log"
	"os"
	"time"
)

// lead starts jobs until the term or the program ends.
func lead(running, term context.Context, kv *kvd.Client) {
	last := 0
	err := kv.Range(term, "{cron}job/", func(job kvd.Item) error {
		_, err := fmt.Sscanf(job.Key, "{cron}job/%d", &last)
		return err
	})
	if err != nil {
		log.Print("cannot find the last job: ", err)
		return
	}
	for job := last + 1; running.Err() == nil && term.Err() == nil; job++ {
		starts, err := kv.Incr(term, fmt.Sprintf("{cron}job/%06d", job), 1)
		if err != nil {
			log.Printf("skipping job %d: %v", job, err)
		} else if starts > 1 {
			log.Fatalf("two leaders have started job %d", job)
		}
		time.Sleep(500 * time.Millisecond)
	}
}

func run(running context.Context, kv *kvd.Client, hasBug bool) {
	for ; running.Err() == nil; time.Sleep(500 * time.Millisecond) {
		leader, err := kv.Campaign(running, "{cron}", os.Getenv("KVJEPSEN_COPY"), 10*time.Second)
		if err != nil {
			log.Print("not elected: ", err)
			continue
		}
		if hasBug {
			lead(running, context.Background(), kv)
		} else {
			lead(running, leader.Context(), kv)
		}
		leader.Release()
	}
}

func main() { app.Main(run, nil) }
