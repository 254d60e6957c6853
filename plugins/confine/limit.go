package confine

// MayRead limits a Trusted program to the files that its nodes name, and to those of the system that it needs to run.
// Otherwise it would open any file that the header of a disk names, and others can change a header after each check.
// The files must exist when the program starts. See CanLimitFiles.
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
			if key == "filename" || key == "conf" && value != "" { // the second is Ceph's
				c.files[value] = c.files[value] || writable && key == "filename"
			}
		}
	}
}
