package kvd

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
)

var fencePattern = regexp.MustCompile(`(?s)^(.+):([1-9]\d{0,17})(?:,\d+)?$`)

// Fence writes only while a lock is held, for example by another process. It neither
// renews nor releases the lock.
type Fence struct {
	client *Client
	name   data
	token  int64
	outer  [][]any // The names and tokens of enclosing locks.
}

// Fence returns the fence of the holder that has this token.
func (c *Client) Fence(name string, token int64) *Fence {
	return &Fence{client: c, name: data(name), token: token}
}

// FenceFromEnv returns the fence of the `kvctl lock` around this process. Its writes also
// carry the fencing tokens of the locks around that one.
func (c *Client) FenceFromEnv() (*Fence, error) {
	parts := fencePattern.FindStringSubmatch(os.Getenv("KVCTL_FENCE"))
	if parts == nil {
		return nil, errors.New("kvd: KVCTL_FENCE is not NAME:TOKEN; run this within kvctl lock NAME -- COMMAND")
	}
	token, _ := strconv.ParseInt(parts[2], 10, 64)
	f := c.Fence(parts[1], token)
	for _, item := range strings.FieldsFunc(os.Getenv("KVCTL_OUTER_FENCES"), func(r rune) bool { return r == ',' }) {
		digits, hexName, _ := strings.Cut(item, ":")
		token, tokenErr := strconv.ParseInt(digits, 10, 64)
		name, nameErr := hex.DecodeString(hexName)
		if tokenErr != nil || nameErr != nil || len(name) == 0 {
			return nil, errors.New("kvd: KVCTL_OUTER_FENCES is malformed; pass it on as kvctl lock sets it")
		}
		f.outer = append(f.outer, []any{data(name), token})
	}
	return f, nil
}

func (f *Fence) send(ctx context.Context, txn Txn) (TxnResult, error) {
	fence := func(p params) { p["fence"] = []any{f.name, f.token} }
	if f.outer != nil { // A transaction can compare the locks of only one slot.
		return f.client.Txn(ctx, txn, fence, func(p params) { p["under"] = f.outer })
	}
	// The comparison guards only this holder's requests. The fence shows the token to the keys' groups,
	// which then refuse former holders that send only a fence, as kvctl does.
	if acceptsFence(txn.Then) {
		result, err := f.client.Txn(ctx, txn, fence)
		// After a refusal the comparison decides, because a cluster below feature level 18 can refuse a valid token.
		if !errors.Is(err, ErrFenced) {
			return result, err
		}
	}
	return f.client.Txn(ctx, txn)
}

// acceptsFence is false without operations, and for reads that may include a snapshot range.
func acceptsFence(ops []Op) bool {
	hasRange := false
	for _, op := range ops {
		if op.writes() {
			return true
		}
		hasRange = hasRange || len(op.fields) > 0 && op.fields[0] == "range"
	}
	return len(ops) > 0 && !hasRange
}

// Txn runs a transaction while the lock is held, or fails with ErrFenced.
func (f *Fence) Txn(ctx context.Context, compares []Compare, then ...Op) (TxnResult, error) {
	isHeld := Compare{"lock", f.name, "=", f.token}
	result, err := f.send(ctx, Txn{If: append([]Compare{isHeld}, compares...), Then: then})
	if err != nil || result.Succeeded {
		return result, err
	}
	if len(compares) > 0 {
		_, err = f.Txn(ctx, nil) // If the lock is still held, the caller's comparison was false.
		return result, err
	}
	return result, &Error{Code: "FENCED", Message: fmt.Sprintf("%q is no longer held with token %d", f.name, f.token)}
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
	case len(result.Results) != 1:
		return Item{}, &Error{Code: "PROTOCOL", Message: fmt.Sprintf("the response lacks the value of %q", key)}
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
