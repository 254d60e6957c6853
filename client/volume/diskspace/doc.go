// Package diskspace measures file systems and sparse files.
package diskspace
