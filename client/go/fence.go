package kvd

import (
	"context"
	"errors"
	"fmt"
)

// Fence writes only while a lock is held, for example by another process. It neither
// renews nor releases the lock.
type Fence struct {
	client *Client
	lock   held
}

// Fence returns the fence of the holder that has this token.
func (c *Client) Fence(name string, token int64) *Fence {
	return &Fence{client: c, lock: held{data(name), token}}
}

// FenceFromEnv returns the fence of the `kvctl lock` around this process.
func (c *Client) FenceFromEnv() (*Fence, error) {
	locks, err := inheritedLocks()
	if err != nil {
		return nil, err
	}
	if len(locks) == 0 {
		return nil, errors.New("kvd: KVCTL_FENCE is not set; run this within kvctl lock NAME -- COMMAND")
	}
	return &Fence{client: c, lock: locks[0].(held)}, nil
}

// run also reports whether this lock has ended. An enclosing lock that has ended gives ErrFenced instead.
func (f *Fence) run(ctx context.Context, compares []Compare, then []Op) (result TxnResult, hasEnded bool, err error) {
	// The comparison guards only this holder's requests. The fence shows the token to the keys' groups,
	// which then refuse former holders that send only a fence. A transaction compares the locks of
	// only one slot, so the enclosing locks are only fences, as in kvctl.
	isHeld := []Compare{{"lock", f.lock.name, "=", f.lock.token}}
	result, err = f.client.Txn(ctx, Txn{If: append(isHeld, compares...), Then: then}, func(p params) { p["fence"] = f.lock })
	isFenced := errors.Is(err, ErrFenced)
	if !isFenced && (err != nil || result.Succeeded) {
		return result, false, err
	}
	// If the lock is still held, another lock has ended, or the caller's comparison was false.
	if isFenced || len(compares) > 0 {
		check, checkErr := f.client.Unfenced().Txn(ctx, Txn{If: isHeld})
		if checkErr != nil && !isFenced {
			return result, false, f.client.explainCancellation(ctx, checkErr)
		}
		if checkErr != nil || check.Succeeded {
			return result, false, err
		}
	}
	if inherited, _ := inheritedLocks(); without([]any{f.lock}, inherited) == nil {
		return result, true, inheritedError([]any{f.lock})
	}
	return result, true, &Error{Code: "FENCED", Message: fmt.Sprintf("%q is no longer held with token %d", f.lock.name, f.lock.token)}
}

// Txn runs a transaction while the lock is held, or fails with ErrFenced.
func (f *Fence) Txn(ctx context.Context, compares []Compare, then ...Op) (TxnResult, error) {
	result, _, err := f.run(ctx, compares, then)
	return result, err
}

// Update is like Client.Update while the lock is held, or fails with ErrFenced.
func (f *Fence) Update(ctx context.Context, keys []string, change func(values map[string]string) error) error {
	return f.client.update(ctx, keys, change, f.Txn)
}

// Get reads a key while the lock is held, or fails with ErrFenced or ErrNotFound. No former
// holder can write the key afterwards.
func (f *Fence) Get(ctx context.Context, key string) (Item, error) {
	result, err := f.Txn(ctx, nil, OpGet(key))
	return itemOf(key, result, err)
}

// itemOf returns what a transaction with one OpGet has read.
func itemOf(key string, result TxnResult, err error) (Item, error) {
	switch {
	case err != nil:
		return Item{}, err
	case !result.Results[0].Found:
		return Item{}, &Error{Code: "NOT_FOUND", Message: fmt.Sprintf("%q does not exist", key)}
	}
	return result.Results[0].Item, nil
}

// Put sets a key while the lock is held, or fails with ErrFenced.
func (f *Fence) Put(ctx context.Context, key, value string) error {
	_, err := f.Txn(ctx, nil, OpPut(key, value))
	return err
}

// Delete deletes a key while the lock is held, or fails with ErrFenced.
func (f *Fence) Delete(ctx context.Context, key string) error {
	_, err := f.Txn(ctx, nil, OpDelete(key))
	return err
}
