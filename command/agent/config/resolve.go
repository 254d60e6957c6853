package config

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/drivers"
	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/internal/secretfile"
)

// resolver checks a loaded configuration and computes the fields that are no settings. It collects
// all problems instead of stopping at the first one.
type resolver struct {
	*loader
	system system
}

// system is what the resolver asks of the machine. Tests replace it.
type system struct {
	hostname   func() (string, error)
	interfaces func() ([]net.Addr, error)
	outgoing   func(v4 bool) net.IP // source address of the default route, or nil
	drivers    []string             // built-in drivers, which need no plugin block with a path
	windows    bool
}

func realSystem() system {
	return system{hostname: os.Hostname, interfaces: net.InterfaceAddrs, outgoing: outgoing, drivers: drivers.Names(),
		windows: runtime.GOOS == "windows"}
}

// resolve checks and completes the loaded configuration.
func (l *loader) resolve(sys system) {
	r := &resolver{loader: l, system: sys}
	r.checkBounds()
	r.top()
	r.joinToken()
	if sys.windows && !r.onWindows() {
		return
	}
	r.server()
	r.client()
	r.vendorData()
	r.imageRBD()
	r.roles()
	r.only()
	r.gossip()
	r.endpoints()
	r.autoTLS()
	r.tls()
	r.telemetry()
	r.plugins()
	r.secretSettings()
}

// errorf adds a problem with the setting at path.
func (r *resolver) errorf(path, format string, args ...any) {
	r.problems.add(r.sources.of(path), path+": "+format, args...)
}

// notef adds a note that the agent logs when it starts.
func (r *resolver) notef(format string, args ...any) {
	r.config.Notes = append(r.config.Notes, fmt.Sprintf(format, args...))
}

// isSet reports whether a file, a variable or a flag sets the setting at path.
func (r *resolver) isSet(path string) bool {
	_, ok := r.sources[path]
	return ok
}

// nameForm restricts names of agents, regions, zones and blocks, which are part of certificates,
// tags, file names and URLs.
var nameForm = lazyregexp.New(`^[A-Za-z0-9]([A-Za-z0-9._-]{0,126}[A-Za-z0-9])?$`)

func (r *resolver) name(path, name string) {
	if !nameForm.MatchString(name) {
		r.errorf(path, "invalid name %q (want up to 128 letters, digits, dots, dashes and underscores, with a letter "+
			"or digit at both ends)", name)
	}
}

// labelled returns the path of a labelled block after it has checked the label.
func (r *resolver) labelled(path, label string) string {
	own := labelPath(path, label)
	r.name(own, label)
	return own
}

func (r *resolver) top() {
	c := r.config
	if !r.isSet("name") {
		hostname, err := r.system.hostname()
		if err != nil {
			r.errorf("name", "missing, and the machine's host name cannot be read: %v", err)
			hostname = "unknown"
		}
		c.Name = hostname
	}
	r.name("name", c.Name)
	r.name("region", c.Region)
	r.name("zone", c.Zone)
	c.LogLevel = strings.ToLower(c.LogLevel)
	if hclog.LevelFromString(c.LogLevel) == hclog.NoLevel {
		r.errorf("log_level", "invalid level %q (want trace, debug, info, warn, error or off)", c.LogLevel)
	}
	if c.DataDir == "" && c.Dev {
		// prepareDev creates one unless there are other problems
	} else if c.DataDir == "" {
		r.errorf("data_dir", "missing (want an absolute path, for example /var/lib/kilonova)")
	} else if r.absolute("data_dir", c.DataDir) {
		c.DataDir = filepath.Clean(c.DataDir)
		r.writable("data_dir", c.DataDir)
	}
}

// writable creates dir if it is missing and writes a file there. Permissions alone do not tell:
// root passes them on a read-only file system, too.
func (r *resolver) writable(path, dir string) {
	if _, err := os.Stat(dir); r.checkOnly && os.IsNotExist(err) || r.anyDataDir && path == "data_dir" {
		return
	}
	var err error
	if !r.checkOnly {
		err = secretfile.MakeDir(dir)
	}
	if err == nil {
		var probe *os.File
		if probe, err = os.CreateTemp(dir, ".probe-*"); err == nil {
			_ = probe.Close()
			err = os.Remove(probe.Name())
		} else if secretfile.DiskFull(err) { // the agent runs, and reports that
			return
		}
	}
	if err != nil && r.system.windows {
		r.errorf(path, "%s cannot be used: %v", dir, withoutPath(err))
	} else if err != nil {
		r.errorf(path, "%s is not writable: %v (want a directory that user %d may write to)", dir, withoutPath(err),
			os.Getuid())
	}
}

func (r *resolver) roles() {
	if r.config.Server.Enabled || r.config.Client.Enabled {
		return
	}
	for _, p := range r.problems {
		if strings.HasPrefix(p.What, "server.enabled: ") || strings.HasPrefix(p.What, "client.enabled: ") ||
			strings.HasPrefix(p.What, "join_token: ") {
			return // it may be meant to be true
		}
	}
	where := "configuration"
	if len(r.config.Files) > 0 {
		where = r.config.Files[0]
	}
	r.problems.add(where, "neither server nor client is enabled (want server { enabled = true }, client { enabled = "+
		"true } or agent -dev)")
}

// requireMode adds a problem for each setting of block that is set, because it has no effect
// outside of mode.
func (r *resolver) requireMode(path, mode string, block any) {
	eachSetting(path, reflect.ValueOf(block), func(own string, _ reflect.StructField, _ reflect.Value) {
		if r.isSet(own) {
			r.errorf(own, "has no effect without %s.mode = %q", path, mode)
		}
	})
}

// secret returns a value that is written in the configuration itself or in a file of its own. Only
// servers read the file, so that clients can share the configuration without it.
func (r *resolver) secret(block, name, value, file string) string {
	path := JoinPath(block, name+"_file")
	switch {
	case value != "" && file != "":
		r.errorf(path, "conflicts with %s (want only one of them)", name)
		return value
	case file == "" || !r.absolute(path, file) || !r.config.Server.Enabled:
		return value
	}
	content, err := os.ReadFile(file)
	if err != nil {
		r.errorf(path, "%s: %v", file, withoutPath(err))
		return ""
	}
	r.secretFile(file)
	value = strings.TrimRight(string(content), "\r\n")
	if value == "" {
		r.errorf(path, "%s is empty (want a file that holds the %s)", file, name)
	}
	return value
}
