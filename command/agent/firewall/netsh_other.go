//go:build !windows

package firewall

func windowsRules() []string { return nil }
