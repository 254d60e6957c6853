//go:build unix

package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const (
	clientUnit   = "/usr/share/kilonova/client.conf" // the target of clientDropIn
	accessDropIn = "/etc/systemd/system/kilonova-server.service.d/access.conf"
	// splitting exists from the first change of a unit until that is in effect.
	splitting = Dir + "/.splitting"
)

// hiddenDirs are those that ProtectHome= and PrivateTmp= hide from the server's unit.
var hiddenDirs = []string{"/home", "/root", "/run/user", "/tmp", "/var/tmp"}

// Split returns the step that moves the server of a machine with both roles to a unit of its own, or back if wanted
// is false. A server that would not work there stays where it is, with the reason in notes.
func (m *Machine) Split(wanted bool, notes io.Writer) []Step {
	switch {
	case isSplit() && (!wanted || !m.Server.Enabled):
		return []Step{{Text: "run the whole agent as root, and restart it", Do: unsplit}}
	case !wanted || !m.Server.Enabled || (!m.Client.Enabled && !isSplit()):
		return nil
	case isSplit() && handedOver(m.Config) && holds(accessDropIn, m.access()) && !exists(splitting):
		return nil
	}
	detail := "(the user gets the server's data, and can read the files that the configuration names)"
	for _, program := range m.ServerPrograms() {
		detail += "\n(" + program + " will run as that user)"
	}
	others, _ := filepath.Glob(filepath.Join(filepath.Dir(clientDropIn), "*.conf"))
	for _, other := range others {
		if other != clientDropIn && other != serverDropIn {
			detail += "\n(" + other + " will not apply to the server)"
		}
	}
	return []Step{{Text: "run the server as the user kilonova, in the unit kilonova-server", Detail: detail,
		Do: func(ctx context.Context) error {
			err := m.prepareSplit(ctx)
			if err == nil {
				return m.split(ctx)
			}
			if isSplit() || ctx.Err() != nil {
				return err
			}
			fmt.Fprintf(notes, "Warning: the server runs as root until you fix this and repeat init:\n%v\n", err)
			return nil
		}}}
}

// access returns the text of accessDropIn.
func (m *Machine) access() []byte {
	quoted := func(path string) string { return strings.ReplaceAll(fmt.Sprintf("%q\n", path), "%", "%%") }
	text := "# 'kilonova init' and 'kilonova join' write this file from the configuration.\n" +
		"[Unit]\nRequiresMountsFor=" + quoted(m.DataDir) + "[Service]\nReadWritePaths=" + quoted("-"+m.DataDir)
	for _, d := range m.ServerDirs() {
		// The unit has these directories. A mount of its own for one below them would hide a later share.
		if !d.ReadOnly && !below(d.Path, "/mnt", "/srv") {
			text += "ReadWritePaths=" + quoted("-"+d.Path)
		}
	}
	if m.HasLowPort() {
		text += "CapabilityBoundingSet=CAP_NET_BIND_SERVICE\nAmbientCapabilities=CAP_NET_BIND_SERVICE\n"
	}
	return []byte(text)
}

func below(path string, dirs ...string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return strings.HasPrefix(path+"/", dir+"/") })
}

// prepareSplit does the part of HandOver that an agent of root does not notice, and returns what the server would
// lack.
func (m *Machine) prepareSplit(ctx context.Context) error {
	u, err := lookupServerUser()
	if err != nil {
		return err
	}
	c, err := load("", nil) // earlier steps have written files
	if err != nil {
		return err
	}
	paths := slices.Concat([]string{c.DataDir}, c.ServerFiles(), c.ServerPrograms())
	for _, d := range c.ServerDirs() {
		paths = append(paths, d.Path)
	}
	for _, path := range paths {
		real, _ := filepath.EvalSymlinks(path)
		if below(path, hiddenDirs...) || below(real, hiddenDirs...) {
			return fmt.Errorf("the server's unit cannot see %s (want a path outside of %s)", path,
				strings.Join(hiddenDirs, ", "))
		}
	}
	for _, program := range c.ServerPrograms() {
		if exists(program) && !u.can(ctx, "-x", program) {
			return fmt.Errorf("the user kilonova cannot run %s", program)
		}
	}
	if isSplit() { // the server may be running in the directories
		return u.grantFiles(ctx, c)
	}
	if err := errors.Join(u.grantFiles(ctx, c), u.giveDirs(ctx, c, true)); err != nil {
		return err
	}
	return u.giveData(c, true) // so that less remains for the time in which the agent is stopped
}

// split changes the units. An agent that was running in one process does so again if its server does not start.
func (m *Machine) split(ctx context.Context) error {
	whole, running := !handedOver(m.Config), unitActive(ctx, "kilonova")
	err := errors.Join(write(splitting, nil, 0o644), write(accessDropIn, m.access(), 0o644),
		makeDir(filepath.Dir(clientDropIn)))
	if err != nil {
		return err
	}
	script := "ln -sf " + clientUnit + " " + clientDropIn + "; systemctl daemon-reload"
	if running {
		script += "; systemctl restart kilonova; systemctl is-active kilonova-server"
	}
	err = runScript(ctx, script)
	if err == nil {
		return os.Remove(splitting)
	}
	if !whole || ctx.Err() != nil {
		return err
	}
	source, log := logEnd(ctx, 15)
	return errors.Join(fmt.Errorf("the server has not started, so the agent runs as root again; the end of %s:\n%s",
		source, log), unsplit(ctx))
}

// unsplit leaves the owners of the files, which root can use all the same.
func unsplit(ctx context.Context) error {
	return runScript(ctx, "systemctl stop kilonova-server kilonova; rm -f "+clientDropIn+" "+splitting+
		"; systemctl daemon-reload; systemctl start kilonova")
}
