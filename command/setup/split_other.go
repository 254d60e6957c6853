//go:build !unix

package setup

import (
	"context"
	"errors"
	"io"
)

// Split returns no step, because this system runs no server.
func (m *Machine) Split(bool, io.Writer) []Step { return nil }

// HandOver fails, because this system runs no server.
func HandOver(context.Context, bool) error { return errors.ErrUnsupported }
