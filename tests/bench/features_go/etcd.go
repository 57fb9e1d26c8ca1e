//go:build etcd

// The build tag lets the linters run without etcd's client.

package main

import (
	"context"
	"strconv"
	"strings"
	"unsafe"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

type etcdStore struct {
	ctx    context.Context
	client *clientv3.Client
}

func init() {
	stores["etcd"] = func(ctx context.Context, endpoints string) store {
		client, err := clientv3.New(clientv3.Config{Endpoints: strings.Split(endpoints, ",")})
		check(err)
		return etcdStore{ctx, client}
	}
}

// text does not copy, so that the check of a result costs as little as for kvd.
func text(data []byte) string { return *(*string)(unsafe.Pointer(&data)) }

func (s etcdStore) read(key string, options ...clientv3.OpOption) *clientv3.GetResponse {
	r, err := s.client.Get(s.ctx, key, options...)
	check(err)
	return r
}

func (s etcdStore) get(key string) string {
	for _, kv := range s.read(key).Kvs {
		return text(kv.Value)
	}
	return ""
}

func (s etcdStore) getMany(keys []string, each visitor) {
	ops := make([]clientv3.Op, len(keys))
	for i, key := range keys {
		ops[i] = clientv3.OpGet(key)
	}
	r, err := s.client.Txn(s.ctx).Then(ops...).Commit()
	check(err)
	for _, response := range r.Responses {
		for _, kv := range response.GetResponseRange().Kvs {
			each(text(kv.Key), text(kv.Value))
		}
	}
}

func (s etcdStore) scan(begin, end string, limit int, each visitor) {
	for _, kv := range s.read(begin, clientv3.WithRange(end), clientv3.WithLimit(int64(limit))).Kvs {
		each(text(kv.Key), text(kv.Value))
	}
}

func (s etcdStore) snapshot(begin, end string, each visitor) { s.scan(begin, end, 0, each) }

func (s etcdStore) count(begin, end string) int {
	return int(s.read(begin, clientv3.WithRange(end), clientv3.WithCountOnly()).Count)
}

func (s etcdStore) put(key, value string) {
	_, err := s.client.Put(s.ctx, key, value)
	check(err)
}

func (s etcdStore) putTTL(key, value string) {
	lease, err := s.client.Grant(s.ctx, int64(ttl.Seconds()))
	check(err)
	_, err = s.client.Put(s.ctx, key, value, clientv3.WithLease(lease.ID))
	check(err)
}

func (s etcdStore) putMany(keys []string, value string) {
	ops := make([]clientv3.Op, len(keys))
	for i, key := range keys {
		ops[i] = clientv3.OpPut(key, value)
	}
	_, err := s.client.Txn(s.ctx).Then(ops...).Commit()
	check(err)
}

func (s etcdStore) update(keys []string, change func(value string) string) {
	ops, compares := make([]clientv3.Op, len(keys)), make([]clientv3.Cmp, len(keys))
	for {
		for i, key := range keys {
			ops[i] = clientv3.OpGet(key)
		}
		r, err := s.client.Txn(s.ctx).Then(ops...).Commit()
		check(err)
		for i, key := range keys {
			kv := r.Responses[i].GetResponseRange().Kvs[0]
			compares[i] = clientv3.Compare(clientv3.ModRevision(key), "=", kv.ModRevision)
			ops[i] = clientv3.OpPut(key, change(text(kv.Value)))
		}
		r, err = s.client.Txn(s.ctx).If(compares...).Then(ops...).Commit()
		check(err)
		if r.Succeeded {
			return
		}
	}
}

func (s etcdStore) delete(key string) bool {
	r, err := s.client.Delete(s.ctx, key)
	check(err)
	return r.Deleted == 1
}

func (s etcdStore) putIf(property clientv3.Cmp, expected any, key, value string) bool {
	r, err := s.client.Txn(s.ctx).If(clientv3.Compare(property, "=", expected)).Then(clientv3.OpPut(key, value)).Commit()
	check(err)
	return r.Succeeded
}

func (s etcdStore) cas(key, expected, value string) bool {
	return s.putIf(clientv3.Value(key), expected, key, value)
}

func (s etcdStore) incr(key string) int {
	for {
		sum, revision := 1, int64(0)
		for _, kv := range s.read(key).Kvs {
			sum, revision = int(number(text(kv.Value)))+1, kv.ModRevision
		}
		if s.putIf(clientv3.ModRevision(key), revision, key, strconv.Itoa(sum)) {
			return sum
		}
	}
}

func (s etcdStore) locker(name string) func() {
	session, err := concurrency.NewSession(s.client, concurrency.WithTTL(int(lockTTL.Seconds())))
	check(err)
	mutex := concurrency.NewMutex(session, name)
	return func() {
		check(mutex.Lock(s.ctx))
		check(mutex.Unlock(s.ctx))
	}
}

func (s etcdStore) watcher(key string) func() string {
	responses := s.client.Watch(s.ctx, key, clientv3.WithRev(s.read(key).Header.Revision+1))
	return func() string {
		r := <-responses
		check(r.Err())
		if len(r.Events) != 1 {
			return ""
		}
		return text(r.Events[0].Kv.Value)
	}
}
