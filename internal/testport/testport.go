// Package testport reserves ports for tests that cannot listen on port 0.
package testport

import (
	"fmt"
	"math/rand/v2"
	"net"
	"testing"
)

// The ports are below those that the system chooses for connections and for port 0. Whoever has
// bound the UDP port p+count owns port p.
const first, count = 20000, 6000

// Reserve returns a loopback address on which nothing listens. No other test, of any process, gets
// it until t ends. So a server can restart there, and its peers meet no stranger in the meantime.
func Reserve(t testing.TB) string {
	t.Helper()
	for range count {
		port := first + rand.IntN(count)
		lock, err := net.ListenPacket("udp", address(port+count))
		if err != nil {
			continue
		}
		t.Cleanup(func() { _ = lock.Close() })
		// A trial listener would outlive its Close in a child process that is just starting.
		conn, err := net.Dial("tcp", address(port))
		if err != nil {
			return address(port)
		}
		_ = conn.Close()
	}
	t.Fatal("no port is free")
	return ""
}

func address(port int) string { return fmt.Sprint("127.0.0.1:", port) }
