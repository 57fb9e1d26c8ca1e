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

// Txn runs a transaction while the lock is held, or fails with ErrFenced.
func (f *Fence) Txn(ctx context.Context, compares []Compare, then ...Op) (TxnResult, error) {
	isHeld := Compare{"lock", f.name, "=", f.token}
	result, err := f.client.Txn(ctx, Txn{If: append([]Compare{isHeld}, compares...), Then: then}, func(p params) {
		if f.outer != nil { // A transaction can compare the locks of only one slot.
			p["fence"], p["under"] = []any{f.name, f.token}, f.outer
		}
	})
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
