//go:build !unix

package agent

import "errors"

func shareWithWriters(string, string) error { return errors.ErrUnsupported }
