//go:build unix

package kvd

import "syscall"

// isReadable reports whether the node has closed an idle connection, or sent on it.
func (c *conn) isReadable() bool {
	raw, err := c.socket.(syscall.Conn).SyscallConn()
	if err == nil {
		_ = raw.Control(func(fd uintptr) { _, err = syscall.Read(int(fd), make([]byte, 1)) })
	}
	return err != syscall.EAGAIN
}
