package confine

import (
	"context"
	"errors"
	"sync"
)

// MayRead lets a Trusted program read the files of a node, which must exist when the program starts.
//
// After a call of MayRead or MayWrite, the program can open only the files of those nodes and the
// system files that it needs to run. Without that limit it would open any file that a disk's header
// names, and another host can change the header after any check. See CanLimit.
func (c *Cmd) MayRead(n Node) { c.mayOpen(n, false) }

// MayWrite is MayRead for a node that the program changes. Its backing files stay read-only.
func (c *Cmd) MayWrite(n Node) { c.mayOpen(n, true) }

func (c *Cmd) mayOpen(n Node, writable bool) {
	if c.files == nil {
		c.files = map[string]bool{}
	}
	for key, value := range n {
		switch value := value.(type) {
		case Node:
			c.mayOpen(value, writable && key != "backing")
		case string:
			isDisk, isCephConfig := key == "filename", key == "conf" && value != ""
			if isDisk || isCephConfig {
				c.files[value] = c.files[value] || (writable && isDisk)
			}
		}
	}
}

// limitable is the set of programs that have started within the limits.
var limitable sync.Map

// CanLimit reports whether MayRead and MayWrite hold for a program. They do not without Landlock, nor for a program
// that cannot start within them, such as a script that calls another in /opt.
func CanLimit(ctx context.Context, program string) bool {
	if _, ok := limitable.Load(program); ok || !hasLandlock() {
		return ok
	}
	starts := func(files map[string]bool) bool {
		ctx, cancel := context.WithTimeout(ctx, HeaderTimeout)
		defer cancel()
		c := Trusted(program, "--version")
		c.files = files
		return errors.Join(c.run(ctx), c.Close()) == nil
	}
	if starts(map[string]bool{}) {
		limitable.Store(program, true)
		return true
	}
	return !starts(nil) // keep the limits if the program fails without them too
}
