package main

import (
	"context"

	"kvd"
)

type kvdStore struct {
	ctx    context.Context
	client *kvd.Client
}

func openKvd(ctx context.Context, endpoints string) store {
	client, err := kvd.New(kvd.Config{Endpoints: endpoints})
	check(err)
	return kvdStore{ctx, client}
}

func (s kvdStore) get(key string) string {
	item, err := s.client.Get(s.ctx, key)
	check(err)
	return item.Value
}

func (s kvdStore) getMany(keys []string, each visitor) {
	ops := make([]kvd.Op, len(keys))
	for i, key := range keys {
		ops[i] = kvd.OpGet(key)
	}
	r, err := s.client.Txn(s.ctx, kvd.Txn{Then: ops})
	check(err)
	for i := range r.Results {
		each(r.Results[i].Key, r.Results[i].Value)
	}
}

func (s kvdStore) scan(begin, end string, limit int, each visitor) {
	options := []kvd.Option{kvd.Between(begin, end)}
	if limit > 0 {
		options = append(options, kvd.Limit(limit))
	}
	check(s.client.Range(s.ctx, "", func(item kvd.Item) error {
		each(item.Key, item.Value)
		return nil
	}, options...))
}

func (s kvdStore) snapshot(begin, end string, each visitor) {
	items, _, err := s.client.Snapshot(s.ctx, "", kvd.Between(begin, end))
	check(err)
	for i := range items {
		each(items[i].Key, items[i].Value)
	}
}

func (s kvdStore) count(begin, end string) int {
	count, err := s.client.Count(s.ctx, "", kvd.Between(begin, end))
	check(err)
	return int(count)
}

func (s kvdStore) put(key, value string) {
	_, err := s.client.Put(s.ctx, key, value)
	check(err)
}

func (s kvdStore) putTTL(key, value string) {
	_, err := s.client.Put(s.ctx, key, value, kvd.TTL(ttl))
	check(err)
}

func (s kvdStore) putMany(keys []string, value string) {
	ops := make([]kvd.Op, len(keys))
	for i, key := range keys {
		ops[i] = kvd.OpPut(key, value)
	}
	_, err := s.client.Txn(s.ctx, kvd.Txn{Then: ops})
	check(err)
}

func (s kvdStore) update(keys []string, change func(value string) string) {
	check(s.client.Update(s.ctx, keys, func(values map[string]string) error {
		for _, key := range keys {
			values[key] = change(values[key])
		}
		return nil
	}))
}

func (s kvdStore) delete(key string) bool {
	deleted, err := s.client.Delete(s.ctx, key)
	check(err)
	return deleted
}

func (s kvdStore) cas(key, expected, value string) bool {
	swapped, err := s.client.CAS(s.ctx, key, expected, value)
	check(err)
	return swapped
}

func (s kvdStore) incr(key string) int {
	sum, err := s.client.Incr(s.ctx, key, 1)
	check(err)
	return int(sum)
}

func (s kvdStore) locker(name string) func() {
	return func() {
		lock, err := s.client.Lock(s.ctx, name, lockTTL)
		check(err)
		check(lock.Release())
	}
}

func (s kvdStore) watcher(key string) func() string {
	watch, err := s.client.Watch(s.ctx, key, "")
	check(err)
	return func() string {
		event, err := watch.Next(s.ctx)
		check(err)
		return event.Value
	}
}
