//go:build !unix

package plainfile

const cautious = 0
