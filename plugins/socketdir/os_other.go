//go:build !unix

package socketdir

import "errors"

func linksDir() string { return "" }

func makeOwnDir(string) error { return errors.ErrUnsupported }
