package config

import (
	"reflect"
	"slices"
	"strings"
)

// computedOnly are output names of fields that never count as a change.
var computedOnly = []string{"files", "notes"}

// ReloadablePaths returns the paths of the settings at or below path that a running agent applies
// on SIGHUP: those with a reload tag. The settings of plugins are not among them, see PluginPath.
func ReloadablePaths(path string) (paths []string) {
	eachSetting("", reflect.ValueOf(Config{}), func(own string, field reflect.StructField, _ reflect.Value) {
		if field.Tag.Get("reload") == "true" && Under([]string{path}, own) {
			paths = append(paths, own)
		}
	})
	return paths
}

// Reload reads the configuration again as Load did for old. A development agent keeps its temporary
// directory.
func Reload(f Flags, old *Config) (*Config, error) {
	if old.TempDataDir {
		f.settings = append(slices.Clone(f.settings), setting{"data_dir", old.DataDir, "-dev"})
	}
	next, err := Load(f)
	if err != nil {
		return nil, err
	}
	next.TempDataDir = old.TempDataDir
	return next, nil
}

// Changes compares two configurations. It returns the sorted paths of the settings that differ:
// those that the running agent can apply, and those that need a restart. Settings of roles that the
// agent neither has nor gets are in neither list.
func Changes(old, new *Config) (changed, needRestart []string) {
	can := ReloadablePaths("")
	if !UsesTLS(old, new) { // the files belong to the one or the other
		can = slices.DeleteFunc(can, func(p string) bool { return Under([]string{"tls"}, p) })
	}
	if old.Client.Enabled {
		for _, name := range old.Client.Drivers {
			can = append(can, PluginPath(name))
		}
	}
	ignored := slices.Concat(computedOnly, ineffective(old, new))
	differs := func(path string) {
		switch {
		case Under(ignored, path):
		case Under(can, path):
			changed = append(changed, path)
		default:
			needRestart = append(needRestart, path)
		}
	}
	compare("", reflect.ValueOf(*old), reflect.ValueOf(*new), differs)
	comparePlugins(old, new, differs)
	slices.Sort(changed)
	slices.Sort(needRestart)
	return changed, needRestart
}

// UsesTLS reports whether there is TLS, and the same before and after.
func UsesTLS(old, new *Config) bool {
	return (old.TLS.RPC || old.TLS.HTTP) && old.TLS.RPC == new.TLS.RPC && old.TLS.HTTP == new.TLS.HTTP
}

// ineffective returns the paths of roles that the agent has neither before nor after, and of
// scheduler settings that are no longer set: the cluster keeps their values.
func ineffective(old, new *Config) (paths []string) {
	if !old.Server.Enabled && !new.Server.Enabled {
		paths = append(paths, "server")
	}
	if new.Server.BootstrapExpect == 0 { // operators remove it when it has done its work
		paths = append(paths, "server.bootstrap_expect")
	}
	if !old.Client.Enabled && !new.Client.Enabled {
		paths = append(paths, "client")
	}
	eachSetting("server.scheduler", reflect.ValueOf(new.Server.Scheduler),
		func(path string, field reflect.StructField, v reflect.Value) {
			empty := (v.Kind() == reflect.Slice || v.Kind() == reflect.Map) && v.Len() == 0
			if field.Tag.Get("reload") == "true" && (v.IsZero() || empty && field.Tag.Get("clears") != "true") {
				paths = append(paths, path)
			}
		})
	return paths
}

// comparePlugins compares the drivers that the agent uses, before or after.
func comparePlugins(old, new *Config, differs func(string)) {
	var names []string
	for _, c := range []*Config{old, new} {
		if c.Client.Enabled {
			names = append(names, c.Client.Drivers...)
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		compare(PluginPath(name), reflect.ValueOf(old.Plugin(name)), reflect.ValueOf(new.Plugin(name)), differs)
	}
}

// compare calls differs with the path of every field that differs. Lists and maps count as one
// field.
func compare(path string, a, b reflect.Value, differs func(string)) {
	eachOutput(path, a, b, func(own string, a, b reflect.Value) {
		if !reflect.DeepEqual(a.Interface(), b.Interface()) {
			differs(own)
		}
	})
}

// eachOutput calls visit for every field of two structs that Sanitized shows, except for the
// plugins: those are compared by name.
func eachOutput(path string, a, b reflect.Value, visit func(path string, a, b reflect.Value)) {
	for i := range a.NumField() {
		name := outputName(a.Type().Field(i))
		own, x, y := JoinPath(path, name), a.Field(i), b.Field(i)
		switch {
		case name == "-" || x.Type() == reflect.TypeFor[[]Plugin]():
		case x.Kind() == reflect.Struct:
			eachOutput(own, x, y, visit)
		default:
			visit(own, x, y)
		}
	}
}

// Apply copies the values of the settings at paths from next to c.
func (c *Config) Apply(next *Config, paths []string) {
	take := func(path string, now, next reflect.Value) {
		if Under(paths, path) {
			now.Set(next)
		}
	}
	eachOutput("", reflect.ValueOf(c).Elem(), reflect.ValueOf(*next), take)
	c.Plugins = slices.Clone(c.Plugins) // shared with the configuration that c was copied from
	for i := range c.Plugins {
		p := &c.Plugins[i]
		eachOutput(PluginPath(p.Name), reflect.ValueOf(p).Elem(), reflect.ValueOf(next.Plugin(p.Name)), take)
	}
}

// PluginCommandPaths returns the paths of the settings that say how a driver's process is started.
func PluginCommandPaths(name string) []string {
	return []string{JoinPath(PluginPath(name), "path"), JoinPath(PluginPath(name), "args")}
}

// Under reports whether path is one of paths, or lies below one of them. Everything lies below "".
func Under(paths []string, path string) bool {
	return slices.ContainsFunc(paths, func(p string) bool {
		return p == "" || path == p || strings.HasPrefix(path, p+".")
	})
}
