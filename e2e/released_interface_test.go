//go:build e2e

package e2e

import (
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"

	"github.com/kilonova-cloud/kilonova/internal/released"
)

// The Go packages, the driver protocol, the routes and the command line of the latest release are all still there.
// command/agent/config tests its settings.
func TestReleasedInterfaces(t *testing.T) {
	program, err := binary()
	require.NoError(t, err)
	newPackages, newCommands := publicPackages(t, ".."), commandLine(t, program)
	old := buildCommit(t, released.Latest())
	oldPackages := publicPackages(t, old)
	for path, was := range oldPackages {
		require.Contains(t, newPackages, path)
		for _, change := range apidiff.Changes(was, newPackages[path]).Changes {
			// Only the agent implements the generated client, which gets each new method of the protocol.
			grown := strings.HasPrefix(change.Message, "DriverClient.") && strings.HasSuffix(change.Message, ": added")
			assert.True(t, change.Compatible || grown, "%s: %s", path, change.Message)
		}
	}
	for _, c := range []struct {
		known    string // shows that the list is read
		old, new []string
	}{
		{"driverpb.InstanceRef.InstanceId protobuf:bytes,1", wireFields(oldPackages), wireFields(newPackages)},
		{"`/compute/v2.1` POST `/servers` 2.104", routes(t, old), routes(t, "..")},
		{"/v1 GET /hosts", walkedRoutes(t, old), walkedRoutes(t, "..")},
		{"instance run -flavor", commandLine(t, filepath.Join(old, "kilonova")), newCommands},
		{"libvirt virt_type", driverSettings(t, old), driverSettings(t, "..")},
	} {
		assert.True(t, slices.Contains(c.old, c.known), "the release lacks %s", c.known)
		slices.Sort(c.new)
		assert.Empty(t, slices.DeleteFunc(c.old, func(item string) bool {
			_, kept := slices.BinarySearch(c.new, item)
			return kept
		}), "these are released, and must stay")
	}
}

// publicPackages returns the packages of a checkout that other programs may import, by their paths.
func publicPackages(t *testing.T, dir string) map[string]*types.Package {
	loaded, err := packages.Load(&packages.Config{Dir: dir, Mode: packages.NeedName | packages.NeedTypes},
		"./api/...", "./plugins/...")
	require.NoError(t, err)
	all := map[string]*types.Package{}
	for _, p := range loaded {
		require.Empty(t, p.Errors)
		if p.Name != "main" && !strings.Contains(p.PkgPath, "/internal") {
			all[p.PkgPath] = p.Types
		}
	}
	return all
}

var wireTag = regexp.MustCompile(`(json):"([^,"]*)|(protobuf):"(\w+,\d+)`)

// wireFields returns the JSON names, and the types and numbers in the driver protocol, which apidiff ignores.
func wireFields(all map[string]*types.Package) (fields []string) {
	for _, p := range all {
		for _, name := range p.Scope().Names() {
			s, ok := p.Scope().Lookup(name).Type().Underlying().(*types.Struct)
			for i := 0; ok && p.Scope().Lookup(name).Exported() && i < s.NumFields(); i++ {
				for _, m := range wireTag.FindAllStringSubmatch(s.Tag(i), -1) {
					fields = append(fields, p.Name()+"."+name+"."+s.Field(i).Name()+" "+m[1]+m[3]+":"+m[2]+m[4])
				}
			}
		}
	}
	return fields
}

var (
	routeRow      = regexp.MustCompile("^\\| ([A-Z]+) \\| (`[^`]*`) \\|")
	actionRow     = regexp.MustCompile("^\\| ([A-Z][a-z]\\w+) \\| `") // of EC2 and S3
	microversions = regexp.MustCompile(`^(from )?(\d\.)(\d+)(?: to \d\.(\d+))?$`)
	newestVersion = regexp.MustCompile(`^Microversions \S+ to \d\.(\d+)`)
)

// routes returns each route of a checkout at each of its microversions. internal/docs keeps the pages equal
// to the route tables.
func routes(t *testing.T, dir string) (all []string) {
	pages, _ := filepath.Glob(filepath.Join(dir, "website/docs/compatibility/*.md"))
	for _, page := range slices.DeleteFunc(pages, func(p string) bool { return filepath.Base(p) == "index.md" }) {
		text, err := os.ReadFile(page)
		require.NoError(t, err)
		var prefix, newest string
		var columns []string
		for _, line := range strings.Split(string(text), "\n") {
			cells := strings.Split(line, "|")
			cell := func(column string) string {
				return strings.TrimSpace(cells[max(0, slices.Index(columns, " "+column+" "))])
			}
			if heading, ok := strings.CutPrefix(line, "## "); ok {
				prefix = heading
			} else if m := newestVersion.FindStringSubmatch(line); m != nil {
				newest = m[1]
			} else if strings.HasPrefix(line, "| method |") {
				columns = cells
			} else if m := actionRow.FindStringSubmatch(line); m != nil {
				all = append(all, filepath.Base(page)+" "+m[1])
			} else if m := routeRow.FindStringSubmatch(line); m != nil && cell("success") != "" {
				route := strings.TrimSpace(strings.Join([]string{prefix, m[1], m[2], cell("action")}, " "))
				all = append(all, route)
				for _, v := range versionsIn(cell("microversions"), newest) {
					all = append(all, route+" "+v)
				}
			}
		}
	}
	return all
}

// walkedRoutes returns the routes below /v1 of a checkout, from routes.tsv. Its test keeps the file equal to the
// route tables.
func walkedRoutes(t *testing.T, dir string) (all []string) {
	text, err := os.ReadFile(filepath.Join(dir, "server/tests/walk/testdata/routes.tsv"))
	require.NoError(t, err)
	var prefix string
	for line := range strings.Lines(string(text)) {
		if section, ok := strings.CutPrefix(line, "["); ok {
			prefix, _, _ = strings.Cut(section, " ")
		} else if route, _, ok := strings.Cut(line, "\t"); ok && strings.HasPrefix(prefix, "/v1") {
			all = append(all, prefix+" "+route)
		}
	}
	return all
}

// versionsIn expands "2.5", "2.1 to 2.9" or "from 2.3".
func versionsIn(text, newest string) (all []string) {
	m := microversions.FindStringSubmatch(text)
	if m == nil {
		return nil
	}
	if m[1] != "" {
		m[4] = newest
	}
	first, _ := strconv.Atoi(m[3])
	last, _ := strconv.Atoi(m[4])
	for v := first; v <= max(first, last); v++ {
		all = append(all, m[2]+strconv.Itoa(v))
	}
	return all
}

var (
	listedCommand = regexp.MustCompile(`(?m)^ {2,4}([a-z][a-z-]*)  +[A-Z]`)
	listedFlag    = regexp.MustCompile(`(?m)^ +(-[a-z][a-z-]*)(?:[=\s]|$)`)
)

// commandLine returns the commands and flags that the help of a program lists below some words.
func commandLine(t *testing.T, program string, words ...string) (all []string) {
	out, err := exec.Command(program, append(slices.Clone(words), "-help")...).CombinedOutput()
	require.NoError(t, err, "%v: %s", words, out)
	command := strings.Join(words, " ")
	all = append(all, command)
	for _, m := range listedFlag.FindAllStringSubmatch(string(out), -1) {
		all = append(all, command+" "+m[1])
	}
	_, list, _ := strings.Cut(string(out), "Subcommands:")
	if len(words) == 0 {
		list = string(out)
	}
	for _, m := range listedCommand.FindAllStringSubmatch(list, -1) {
		all = append(all, commandLine(t, program, append(slices.Clone(words), m[1])...)...)
	}
	return all
}

// driverSettings returns the keys in the plugin blocks of the drivers.
func driverSettings(t *testing.T, dir string) (all []string) {
	files, _ := filepath.Glob(filepath.Join(dir, "drivers", "*", "config.go"))
	for _, file := range files {
		name := filepath.Base(filepath.Dir(file))
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, m := range wireTag.FindAllStringSubmatch(string(text), -1) {
			all = append(all, name+" "+m[2])
		}
	}
	return all
}
