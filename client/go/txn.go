package kvd

import (
	"context"
	"encoding/json"
	"fmt"
	"time"
)

// Txn is a transaction. If all comparisons are true it applies Then, and otherwise Else.
type Txn struct {
	If         []Compare
	Then, Else []Op
}

// Compare is a comparison of a Txn. An operator is =, !=, <, >, <= or >=.
type Compare []any

// Value compares the value bytewise. A missing key differs from every value.
func Value(key, operator, operand string) Compare {
	return Compare{"value", data(key), operator, data(operand)}
}

// Number compares the value as an integer. A missing key counts as 0.
func Number(key, operator string, operand int64) Compare {
	return Compare{"number", data(key), operator, operand}
}

// Rev compares the revision, which is 0 for a missing key.
func Rev(key, operator string, operand int64) Compare {
	return Compare{"rev", data(key), operator, operand}
}

// Exists tests whether the key exists.
func Exists(key string, expected bool) Compare { return Compare{"exists", data(key), "=", expected} }

// Op is an operation of a Txn.
type Op struct{ fields []any }

// MarshalJSON encodes the operation for the protocol.
func (op Op) MarshalJSON() ([]byte, error) { return json.Marshal(op.fields) }

func (op Op) writes() bool {
	return len(op.fields) > 0 && op.fields[0] != "get" && op.fields[0] != "range"
}

// OpGet reads a key. Result: Found, Item.
func OpGet(key string) Op { return Op{[]any{"get", data(key)}} }

// OpPut sets a key. Result: Rev.
func OpPut(key, value string) Op { return Op{[]any{"put", data(key), data(value)}} }

// OpPutTTL sets a key that expires. Result: Rev.
func OpPutTTL(key, value string, ttl time.Duration) Op {
	return Op{append(OpPut(key, value).fields, ttlMilliseconds(ttl))}
}

// OpPutLeased sets a key as Lease.Put does. Result: Rev.
func OpPutLeased(key, value string, lease *Lease) Op {
	return Op{append(OpPut(key, value).fields, lease.held())}
}

// OpDelete deletes a key. Result: Found.
func OpDelete(key string) Op { return Op{[]any{"del", data(key)}} }

// OpIncr adds to an integer value, and keeps the key's TTL or lease. Result: Number, Rev.
func OpIncr(key string, delta int64) Op { return Op{[]any{"incr", data(key), delta}} }

// OpRange reads [begin, end). Beside a write, both bounds need the same {tag}. Result:
// Items, Next.
func OpRange(begin, end string) Op { return Op{[]any{"range", data(begin), data(end)}} }

// OpResult is the result of an Op.
type OpResult struct {
	Item
	Found  bool
	Number int64
	Items  []Item
	Next   string // The key at which a range continues, or "".
}

// TxnResult is the result of a Txn.
type TxnResult struct {
	Succeeded bool       // All comparisons were true.
	Results   []OpResult // One for each operation of the branch that was applied.
}

func (r *reply) result(op Op) OpResult {
	return OpResult{Item: r.item(string(op.fields[1].(data))), Found: r.Found || r.Deleted.number != 0,
		Number: r.Value.number, Items: r.items(), Next: string(r.Next)}
}

// Txn runs a transaction atomically, in whichever groups its keys are.
func (c *Client) Txn(ctx context.Context, txn Txn, options ...Option) (TxnResult, error) {
	p := params{"compare": append([]Compare{}, txn.If...), "then": txn.Then, "else": txn.Else}
	q := request{method: "kv.txn", params: p.with(options)}
	q.write = q.params.hasWrites()
	r, err := c.do(ctx, q)
	if err != nil {
		return TxnResult{}, err
	}
	ops := txn.Else
	if r.Succeeded {
		ops = txn.Then
	}
	if len(r.Results) != len(ops) {
		return TxnResult{}, &Error{Code: "PROTOCOL", Message: "the response lacks the transaction's results", unknown: q.write}
	}
	out := TxnResult{Succeeded: r.Succeeded}
	if len(ops) > 0 {
		out.Results = make([]OpResult, len(ops))
	}
	for i, op := range ops {
		out.Results[i] = r.Results[i].result(op)
	}
	return out, nil
}

// Update reads the keys at one point in time, and passes those that exist to change. It
// then applies the map's changes atomically, unless change returns an error. If another
// client has written one of the keys meanwhile, it starts again, and after the timeout
// fails with ErrConflict. The keys keep their TTLs and leases.
func (c *Client) Update(ctx context.Context, keys []string, change func(values map[string]string) error) error {
	return c.update(ctx, keys, change, func(ctx context.Context, compares []Compare, then ...Op) (TxnResult, error) {
		if len(then) == 0 {
			return TxnResult{Succeeded: true}, nil
		}
		return c.Txn(ctx, Txn{If: compares, Then: then})
	})
}

func (c *Client) update(ctx context.Context, keys []string, change func(map[string]string) error,
	commit func(context.Context, []Compare, ...Op) (TxnResult, error)) error {
	deadline, name, hasTurn := time.Now().Add(c.config.Timeout), fmt.Sprintf("%q", keys), false
	for pause := 2 * time.Millisecond; until(deadline) > 0; pause = shorter(2*pause, 128*time.Millisecond) {
		if turn, isHot := c.hotKeys.Load(name); isHot && !hasTurn {
			hasTurn = enter(ctx, turn.(chan struct{}), until(deadline))
			if hasTurn {
				defer c.endTurn(name, turn.(chan struct{}))
			} else if ctx.Err() == nil {
				break
			}
		}
		txn, err := c.draft(ctx, keys, change)
		if err != nil {
			return err
		}
		if result, err := commit(ctx, txn.If, txn.Then...); err != nil || result.Succeeded {
			return err
		}
		sleepUntil(ctx, time.Now().Add(jitter(pause)))
		if !hasTurn && ctx.Err() == nil && until(deadline) > 0 {
			c.hotKeys.LoadOrStore(name, make(chan struct{}, 1))
		}
	}
	return &Error{Code: "CONFLICT", Message: fmt.Sprintf("other updates kept changing %s for %v", name, c.config.Timeout)}
}

func (c *Client) endTurn(name string, turn chan struct{}) {
	<-turn
	if len(turn) == 0 { // A waiting update would have filled it again.
		c.hotKeys.Delete(name)
	}
}

// draft runs change once, and returns the transaction that commits it.
func (c *Client) draft(ctx context.Context, keys []string, change func(map[string]string) error) (txn Txn, err error) {
	var gets []Op
	for _, key := range keys {
		gets = append(gets, OpGet(key))
	}
	read, err := c.Txn(ctx, Txn{Then: gets})
	if err != nil {
		return txn, err
	}
	values := map[string]string{}
	for _, old := range read.Results {
		if old.Found {
			values[old.Key] = old.Value
		}
	}
	if err := change(values); err != nil {
		return txn, err
	}
	for key := range values {
		if !contains(keys, key) {
			return txn, &Error{Code: "BAD_REQUEST", Message: fmt.Sprintf("Update has not read %q; add it to the keys", key)}
		}
	}
	for _, old := range read.Results {
		txn.If = append(txn.If, Rev(old.Key, "=", old.Rev))
		if value, exists := values[old.Key]; exists && (!old.Found || value != old.Value) {
			txn.Then = append(txn.Then, Op{append(OpPut(old.Key, value).fields, nil, true)})
		} else if !exists && old.Found {
			txn.Then = append(txn.Then, OpDelete(old.Key))
		}
	}
	return txn, nil
}
