//go:build !unix

package kvd

import "time"

// isReadable cannot poll here, so it distrusts a connection that was idle for a while.
func (c *conn) isReadable() bool { return time.Since(c.idleSince) > 5*time.Second }
