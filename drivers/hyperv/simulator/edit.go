package simulator

import (
	"io/fs"
	"slices"
)

// edit is a change of a VM's configuration. It works on a copy, so that a call has all of its effect
// or none, and none before its job has ended.
type edit struct {
	h        *Host
	vm       *vm
	config   config
	attached []fs.FileInfo
	open     []openFile
}

func (h *Host) edit(v *vm) (*edit, error) {
	return &edit{h, v, v.config.clone(), slices.Clone(v.attached), nil}, h.idle(v)
}

// editEach calls f for each of the objects that find returns for 0 to n-1, and commits the result.
// They must be parts of the current settings of one VM.
func (h *Host) editEach(c *call, n int, find func(int) (*object, *vm, error), f func(*edit, int, *object) error) error {
	if n == 0 {
		return violation{invalid("the list of settings is empty")}
	}
	var e *edit
	for i := range n {
		o, v, err := find(i)
		if err == nil && e == nil && v != nil {
			e, err = h.edit(v)
		}
		if err != nil {
			return err
		}
		if e == nil || e.config.at(string(o.path)) == nil {
			return invalid("%s is not part of the VM's current settings", o.id())
		}
		if err := f(e, i, e.config.at(string(o.path))); err != nil {
			return err
		}
	}
	return e.commit(c)
}

// addEach implements the methods that add objects of a class to AffectedConfiguration. kind is
// "Resource" or "Feature", as in the names of their parameters.
func (h *Host) addEach(c *call, kind, parentClass, class string,
	add func(e *edit, parent, given *object) (*object, error),
) error {
	all, err := parseAllSettings(c.texts(kind+"Settings"), class)
	if err != nil {
		return err
	}
	var paths []string
	err = h.editEach(c, len(all), func(int) (*object, *vm, error) {
		return h.resolve(c.text("AffectedConfiguration"), parentClass)
	}, func(e *edit, i int, parent *object) error {
		o, err := add(e, parent, all[i])
		if err == nil {
			paths = append(paths, string(o.path))
		}
		return err
	})
	if err == nil || c.out["Job"] != nil && kind == "Resource" {
		c.out["Resulting"+kind+"Settings"] = paths
	}
	return err
}

func (h *Host) modifyEach(c *call, kind, class string, modify func(e *edit, o, given *object) error) error {
	all, err := parseAllSettings(c.texts(kind+"Settings"), class)
	if err != nil {
		return err
	}
	var paths []string
	err = h.editEach(c, len(all), func(i int) (*object, *vm, error) { return h.byID(all[i]) },
		func(e *edit, i int, o *object) error {
			paths = append(paths, string(o.path))
			return modify(e, o, all[i])
		})
	if err == nil {
		c.out["Resulting"+kind+"Settings"] = paths
	}
	return err
}

func (h *Host) removeEach(c *call, kind, class string, remove func(*edit, *object) error) error {
	paths := c.texts(kind + "Settings")
	return h.editEach(c, len(paths), func(i int) (*object, *vm, error) { return h.resolve(paths[i], class) },
		func(e *edit, _ int, o *object) error { return remove(e, o) })
}

// drop removes an object with its parts.
func (e *edit) drop(o *object) error {
	e.config = filter(e.config, func(other *object) bool { return other != o && !other.below(o) })
	e.config[0].set(props{"BootSourceOrder": filter(e.config[0].texts("BootSourceOrder"), func(path string) bool {
		return e.config.at(path) != nil
	})})
	return nil
}

func (e *edit) commit(c *call) (err error) {
	if err := e.checkSize(); err != nil {
		return err
	}
	media := func(c config) (files []string) {
		for _, o := range c.all(hardDisk, dvd) {
			files = append(files, o.first("HostResource"))
		}
		return files
	}
	if e.open = e.vm.open; e.vm.active() && !slices.Equal(media(e.config), media(e.vm.config)) {
		if e.open, err = e.h.openFiles(e.vm, e.config, e.attached); err != nil {
			return err
		}
	}
	return e.h.run(c, &job{vm: e.vm, quick: true, work: func() error { e.apply(); return nil }})
}

func (e *edit) apply() {
	e.vm.config, e.vm.attached, e.vm.open = e.config, e.attached, e.open
	e.h.publish(e.vm)
}

// checkSize checks the processors and the memory.
func (e *edit) checkSize() error {
	cpu, ram := e.config.all(processor)[0], e.config.all(memory)[0]
	size, dynamic := ram.number("VirtualQuantity"), ram.flag("DynamicMemoryEnabled")
	switch {
	case cpu.number("VirtualQuantity") == 0 || cpu.number("VirtualQuantity") > 2048 || cpu.number("Weight") > 10000 ||
		cpu.number("Limit") > 100000 || cpu.number("Reservation") > cpu.number("Limit"):
		return invalid("invalid processor settings")
	case size%2 != 0 || size < 32 || ram.number("Reservation") > size || size > ram.number("Limit"):
		return invalid("invalid memory settings")
	case dynamic && (e.config[0].flag("VirtualNumaEnabled") || cpu.flag("ExposeVirtualizationExtensions")):
		return refuse(guessDynamicMemory, "dynamic memory excludes virtual NUMA and nested virtualization")
	}
	return nil
}
