//go:build !unix

package fake

import "os"

func killSelf() { os.Exit(137) }
