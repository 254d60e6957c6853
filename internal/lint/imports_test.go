package lint

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// mayImport lists, for each top-level directory ("." is the main package), the others that its code
// may import. Tests may import more. Imports point one way: command → server, client → nomadlike;
// client → plugins ← drivers.
var mayImport = map[string][]string{
	".": {"command"},
	"command": {"command", "server", "client", "nomadlike", "drivers", "plugins", "api", "version", "packaging",
		"internal"},
	"server":    {"server", "nomadlike", "api", "version", "internal"},
	"client":    {"client", "nomadlike", "plugins", "version", "packaging", "internal"},
	"nomadlike": {"nomadlike", "version", "internal"},
	"drivers":   {"drivers", "plugins", "version", "packaging", "internal"},
	"plugins":   {"plugins"},
	"api":       {"api"},
	"version":   {},
	"internal":  {"internal"},
	"website":   {"website"},
	"e2e":       {"api", "e2e"},
	"bench":     {"api", "bench"},
	"sim":       {"sim", "api", "server", "client", "nomadlike", "drivers", "plugins", "internal"},
	"scripts":   {},
	"packaging": {},
}

// leaves may be imported from anywhere, and import nothing of ours. They are in plugins because drivers need them.
var leaves = []string{"plugins/atomicfile", "plugins/diskspace", "plugins/redirect"}

func TestImportsPointOneWay(t *testing.T) {
	var findings, unknown []string
	for _, s := range sources(t) {
		if s.test {
			continue
		}
		folder := firstFolder(s.dir())
		allowed, known := mayImport[folder]
		if !known {
			unknown = append(unknown, folder)
			continue
		}
		for _, imported := range ours(s) {
			may := slices.Contains(allowed, firstFolder(imported)) || slices.Contains(leaves, imported)
			if !may || slices.Contains(leaves, s.dir()) {
				findings = append(findings, s.path+" imports "+imported)
			}
		}
	}
	report(t, findings, "Imports point one way (CONTRIBUTING.md, Layout). Move shared code to the lower "+
		"directory, or declare a small interface and let command/agent implement it:")
	report(t, unknown, "Add these new directories to mayImport, with what they may import:")
}

func TestHyperVSimulatorIsOnlyForTests(t *testing.T) {
	const simulator = "drivers/hyperv/simulator"
	var findings []string
	for _, s := range sources(t) {
		if !s.test && !strings.HasPrefix(s.dir()+"/", simulator+"/") && slices.Contains(ours(s), simulator) {
			findings = append(findings, s.path)
		}
	}
	report(t, findings, "Only tests may import "+simulator+", so that it is never linked into kilonova:")
}

// A driver with a directory kilonova-driver-NAME is a program of its own, as that of a third party is.
func TestSeparateDriversUseOnlyTheSDK(t *testing.T) {
	var separate, findings []string
	for _, s := range sources(t) {
		if driver, _, ok := strings.Cut(s.dir(), "/kilonova-driver-"); ok && firstFolder(driver) == "drivers" {
			separate = append(separate, driver)
		}
	}
	require.NotEmpty(t, separate)
	for _, driver := range separate {
		within := func(dir string) bool { return strings.HasPrefix(dir+"/", driver+"/") }
		for _, s := range sources(t) {
			for _, imported := range ours(s) {
				if !s.test && within(s.dir()) != within(imported) && firstFolder(imported) != "plugins" {
					findings = append(findings, s.path+" imports "+imported)
				}
			}
		}
	}
	report(t, findings, "A driver that is a program of its own imports only plugins, and only tests import it:")
}

// serviceOf returns the service that a directory belongs to, such as server/compute for
// server/compute/api/request, and whether the directory is part of its HTTP API. Services are the
// directories of server that have a directory api: their other packages can be called from Go
// without a request. The service is "" for other directories.
func serviceOf(dir string, services []string) (service string, api bool) {
	for _, service := range services {
		if rest, ok := strings.CutPrefix(dir+"/", service+"/"); ok {
			return service, strings.HasPrefix(rest, "api/")
		}
	}
	return "", false
}

// findServices returns the directories that serviceOf takes.
func findServices(all []*source) (services []string) {
	for _, s := range all {
		service, _, ok := strings.Cut(s.dir()+"/", "/api/")
		if ok && firstFolder(service) == "server" {
			services = append(services, service)
		}
	}
	slices.Sort(services)
	return slices.Compact(services)
}

func TestServicesAreSeparate(t *testing.T) {
	var http, foreign []string
	services := findServices(sources(t))
	require.Subset(t, services, []string{"server/compute", "server/identity", "server/image", "server/aws/s3"})
	for _, s := range sources(t) {
		if !s.test {
			http, foreign = append(http, importsOfHTTP(s, services)...), append(foreign, foreignAPIs(s, services)...)
		}
	}
	report(t, http, "A service has no HTTP in its logic. Take a context and a policy.Caller, return errors with "+
		"a kind, and let the handler in api translate:")
	report(t, foreign, "No package of server imports the api of another service. Call the function in "+
		"server/SERVICE that the handler calls:")
}

// importsOfHTTP returns the imports of httpapi by a service's packages outside of its api.
func importsOfHTTP(s *source, services []string) (findings []string) {
	service, api := serviceOf(s.dir(), services)
	if api || (service == "" && !strings.HasPrefix(s.dir(), "server/external/")) {
		return nil
	}
	for _, imported := range ours(s) {
		if strings.HasPrefix(imported+"/", "server/httpapi/") {
			findings = append(findings, s.path+" imports "+imported)
		}
	}
	return findings
}

// foreignAPIs returns the imports of the api of a service by server's packages outside of that api.
func foreignAPIs(s *source, services []string) (findings []string) {
	if firstFolder(s.dir()) != "server" {
		return nil
	}
	from, inAPI := serviceOf(s.dir(), services)
	for _, imported := range ours(s) {
		if to, api := serviceOf(imported, services); api && (from != to || !inAPI) {
			findings = append(findings, s.path+" imports "+imported)
		}
	}
	return findings
}

// ours returns the file's imports from this module, relative to its root.
func ours(s *source) (paths []string) {
	for _, i := range s.file.Imports {
		path, err := strconv.Unquote(i.Path.Value)
		if rest, ok := strings.CutPrefix(path, module+"/"); err == nil && ok {
			paths = append(paths, rest)
		}
	}
	return paths
}

func firstFolder(dir string) string {
	first, _, _ := strings.Cut(dir, "/")
	return first
}
