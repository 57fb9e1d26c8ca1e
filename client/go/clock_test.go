package kvd

import (
	"testing"
	"time"
)

func TestIdempotencyKeysDifferAndSortByAge(t *testing.T) {
	seen, first := map[string]bool{}, ""
	for i := 0; i < 100; i++ {
		id := orderedID(time.Unix(1800000000+int64(i/10)*100, 0))
		if seen[id] || id <= first && i%10 == 0 {
			t.Fatalf("key %d is %s, after %s", i, id, first)
		}
		if seen[id] = true; i%10 == 0 {
			first = id
		}
	}
}
