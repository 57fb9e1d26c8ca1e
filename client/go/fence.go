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
	isHeld []Compare
}

// Fence returns the fence of the holder that has this token.
func (c *Client) Fence(name string, token int64) *Fence {
	return &Fence{c, []Compare{{"lock", data(name), "=", token}}}
}

// FenceFromEnv returns the fence of all `kvctl lock` commands around this process.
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
		f.isHeld = append(f.isHeld, c.Fence(string(name), token).isHeld...)
	}
	return f, nil
}

// Txn runs a transaction while the lock is held, or fails with ErrFenced.
func (f *Fence) Txn(ctx context.Context, compares []Compare, then ...Op) (TxnResult, error) {
	result, err := f.client.Txn(ctx, Txn{If: append(append([]Compare{}, f.isHeld...), compares...), Then: then})
	if err != nil || result.Succeeded {
		return result, err
	}
	if len(compares) > 0 {
		_, err = f.Txn(ctx, nil) // If the lock is still held, the caller's comparison was false.
		return result, err
	}
	message := fmt.Sprintf("%q is no longer held with token %d", f.isHeld[0][1], f.isHeld[0][3])
	if len(f.isHeld) > 1 {
		message += ", or a lock around it was lost"
	}
	return result, &Error{Code: "FENCED", Message: message}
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
