package config

import (
	"net"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/server/backup/target"
	"github.com/kilonova-cloud/kilonova/server/httpapi/audit"
)

// Role is one of the two parts of an agent.
type Role string

// The values of -only.
const (
	ServerRole Role = "server"
	ClientRole Role = "client"
)

// RunsServer reports whether this process runs the server.
func (c *Config) RunsServer() bool { return c.Server.Enabled && c.Only != ClientRole }

// RunsClient reports whether this process runs the client.
func (c *Config) RunsClient() bool { return c.Client.Enabled && c.Only != ServerRole }

// only checks -only. A disabled client is no error, because that would stop the server's unit, too.
func (r *resolver) only() {
	switch c := r.config; {
	case c.Only == "":
	case c.Dev:
		r.problems.add("-only", "conflicts with -dev, which is one process")
	case !c.Server.Enabled:
		r.problems.add("-only", "this agent is no server (want the flag left out; `kilonova join` does that for the "+
			"service)")
	}
}

// ServerFiles returns the paths that the server only reads. The names of its settings for files end in "file".
func (c *Config) ServerFiles() []string {
	paths := append([]string{c.Server.UI.Dir}, c.Files...)
	eachSetting("", reflect.ValueOf(c).Elem(), func(path string, _ reflect.StructField, v reflect.Value) {
		if strings.HasSuffix(path, "file") && !strings.HasPrefix(path, "client.") && path != "server.root_key_file" {
			paths = append(paths, v.String())
		}
	})
	return slices.DeleteFunc(paths, func(path string) bool { return !filepath.IsAbs(path) })
}

// ServerDir is a directory beside data_dir in which the server keeps files.
type ServerDir struct {
	Path     string
	ReadOnly bool
	Create   bool // the server makes it if it is missing

	names []string // of its entries
}

// Owns reports whether an entry of the directory is the server's, or that of an empty file system.
func (d ServerDir) Owns(name string) bool {
	return name == "lost+found" || slices.ContainsFunc(d.names, func(own string) bool {
		rotated, temporary := strings.HasPrefix(name, own+"."), strings.HasPrefix(name, "."+own)
		return name == own || rotated || temporary
	})
}

// ServerDirs returns the directories that the server's settings name.
func (c *Config) ServerDirs() []ServerDir {
	key := c.Server.RootKeyFile
	dirs := []ServerDir{
		{Path: c.Server.Audit.Directory, Create: true, names: audit.FileNames[:]},
		{Path: filepath.Dir(key), names: []string{filepath.Base(key)}},
	}
	for _, t := range c.Server.Backup.Targets {
		dirs = append(dirs, ServerDir{Path: t.Dir, ReadOnly: t.ReadOnly, names: target.TopNames})
	}
	return slices.DeleteFunc(dirs, func(d ServerDir) bool { return !filepath.IsAbs(d.Path) })
}

// ServerPrograms returns the programs that the server runs.
func (c *Config) ServerPrograms() (programs []string) {
	eachSetting("", reflect.ValueOf(c.Server), func(path string, _ reflect.StructField, v reflect.Value) {
		if strings.HasSuffix(path, "command") && v.Len() > 0 {
			programs = append(programs, v.Index(0).String())
		}
	})
	return slices.Compact(slices.Sorted(slices.Values(programs)))
}

// HasLowPort reports whether the server listens on a port that needs a privilege.
func (c *Config) HasLowPort() bool {
	addrs := []string{c.HTTP.Bind, c.RPC.Bind, c.Serf.Bind, c.WAN.Bind, c.Server.DNS.Address}
	return slices.ContainsFunc(addrs, func(addr string) bool {
		_, text, _ := net.SplitHostPort(addr)
		port, _ := strconv.Atoi(text)
		return 0 < port && port < 1024
	})
}
