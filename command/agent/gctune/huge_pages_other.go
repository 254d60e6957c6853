//go:build !linux

package gctune

import "context"

func useHugePages(context.Context) error { return nil }
