//go:build !linux

package local

import "net"

func supportsDirectIO(string) bool { return false }

func sendAtOnce(*net.TCPListener) error { return nil }

func bootID() string { return "" }
