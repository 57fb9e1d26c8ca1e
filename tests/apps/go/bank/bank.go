// Bank moves money between accounts.
// Bug: the debit and the credit are two writes without a transaction.
package main

import (
	"apps/app"
	"context"
	"fmt"
	"kvd"
	"log"
	"strconv"
	"time"
)

// apply repeats a transaction until it is acknowledged. Its id keeps it from being applied twice.
func apply(kv *kvd.Client, id string, writes ...kvd.Op) {
	for {
		_, err := kv.Txn(context.Background(), kvd.Txn{Then: writes}, kvd.Idem(id))
		if err == nil {
			return
		}
		log.Printf("trying %s again: %v", id, err)
		time.Sleep(200 * time.Millisecond)
	}
}

func run(running context.Context, kv *kvd.Client, hasBug bool) {
	for n := int64(0); running.Err() == nil; n++ {
		id := fmt.Sprint("transfer-", time.Now().UnixNano())
		amount := 1 + n%50
		debit := kvd.OpIncr(fmt.Sprint("account/", n%5), -amount)
		credit := kvd.OpIncr(fmt.Sprint("account/", (n+1)%5), amount)
		if hasBug {
			apply(kv, id+"-debit", debit)
			apply(kv, id+"-credit", credit)
		} else {
			apply(kv, id, debit, credit)
		}
		time.Sleep(200 * time.Millisecond)
	}
}

func check(kv *kvd.Client) {
	total := 0
	app.Must(kv.Range(context.Background(), "account/", func(account kvd.Item) error {
		balance, err := strconv.Atoi(account.Value)
		total += balance
		return err
	}))
	if total != 0 {
		log.Fatalf("the balances add up to %d instead of 0", total)
	}
}

func main() { app.Main(run, check) }
