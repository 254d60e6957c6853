package lint

import (
	"go/parser"
	"testing"

	"github.com/stretchr/testify/require"
)

// These tests run each rule on code that breaks it, because a rule that never fires would go
// unnoticed.

func plant(t *testing.T, path, text string) *source {
	t.Helper()
	file, err := parser.ParseFile(fileSet, path, text, parser.ParseComments)
	require.NoError(t, err)
	return &source{path: path, text: []byte(text), file: file}
}

func TestPlantedNondeterminism(t *testing.T) {
	s := plant(t, "nomadlike/fsm/planted.go", `package fsm

import (
	"math/rand"
	clock "time"

	"uuid"
)

func f() {
	_ = clock.Now()
	_ = clock.Second
	_ = uuid.NewV4()
	_ = uuid.Nil()
	go f()
	_ = rand.Int()
}
`)
	require.True(t, !s.test)
	require.ElementsMatch(t, []string{"nomadlike/fsm/planted.go imports math/rand",
		"nomadlike/fsm/planted.go:11:6 uses clock.Now",
		"nomadlike/fsm/planted.go:13:6 uses uuid.NewV4", "nomadlike/fsm/planted.go:15:2 starts a goroutine"},
		nondeterministic(s))
}

// The state machine may convert addresses, but not reach the network.
func TestPlantedNetwork(t *testing.T) {
	s := plant(t, "nomadlike/entity/networks/planted.go", `package networks

import "net"

type port struct {
	mac  net.HardwareAddr
	card net.Interface
}

func f() {
	_, _ = net.ParseMAC("fa:16:3e:00:00:01")
	_, _ = net.Dial("tcp", "a:1")
	_, _ = net.LookupHost("a")
	_, _ = net.ResolveTCPAddr("tcp", "a:1")
	_ = net.DefaultResolver
}
`)
	const file = "nomadlike/entity/networks/planted.go:"
	require.ElementsMatch(t, []string{file + "7:7 uses net.Interface", file + "12:9 uses net.Dial",
		file + "13:9 uses net.LookupHost", file + "14:9 uses net.ResolveTCPAddr", file + "15:6 uses net.DefaultResolver"},
		nondeterministic(s))
}

func TestPlantedMapRanges(t *testing.T) {
	found := mapRangesOf(t, "./internal/lint/testdata/maps")
	require.Equal(t, []string{"internal/lint/testdata/maps/maps.go:13:2", "internal/lint/testdata/maps/maps.go:16:2",
		"internal/lint/testdata/maps/maps.go:19:2"}, found)
}

func TestPlantedImports(t *testing.T) {
	s := plant(t, "client/planted.go", "package client\n\nimport (\n\t\"fmt\"\n\t_ \""+module+"/server/native\"\n)\n")
	require.Equal(t, []string{"server/native"}, ours(s))
	require.NotContains(t, mayImport[firstFolder(s.dir())], firstFolder("server/native"))
}

func TestPlantedImportsOfServices(t *testing.T) {
	file := func(path string, imports ...string) *source {
		text := "package planted\n"
		for _, i := range imports {
			text += "import _ \"" + module + "/" + i + "\"\n"
		}
		return plant(t, path, text)
	}
	logic := file("server/a/a.go", "server/httpapi/body", "server/a/api", "server/b")
	handler := file("server/a/api/a.go", "server/httpapi", "server/a/api/request", "server/b/api", "server/b")
	shared := file("server/c/c.go", "server/httpapi", "server/b/api")
	services := findServices([]*source{logic, handler, shared, file("server/b/api/b.go")})
	require.Equal(t, []string{"server/a", "server/b"}, services)

	require.Equal(t, []string{"server/a/a.go imports server/httpapi/body"}, importsOfHTTP(logic, services))
	require.Empty(t, importsOfHTTP(handler, services))
	require.Empty(t, importsOfHTTP(shared, services))
	require.Equal(t, []string{"server/a/a.go imports server/a/api"}, foreignAPIs(logic, services))
	require.Equal(t, []string{"server/a/api/a.go imports server/b/api"}, foreignAPIs(handler, services))
	require.Equal(t, []string{"server/c/c.go imports server/b/api"}, foreignAPIs(shared, services))
	require.Empty(t, foreignAPIs(file("command/c.go", "server/b/api"), services))
}

func TestPlantedUndocumented(t *testing.T) {
	s := plant(t, "api/planted.go", `package api

func Exported() {}

func hidden() {}

type T struct{}

type hiddenType[K any] struct{}

func (t *T) Method() {}

func (t *T) String() string { return "" }

func (h *hiddenType[K]) Method() {}

// Kind is a kind.
type Kind int

const (
	A Kind = iota
	B
)

const C = 1

// Both are documented.
var D, E = 1, 2
`)
	var found []string
	for _, d := range s.file.Decls {
		found = append(found, undocumented(d)...)
	}
	require.Equal(t, []string{"api/planted.go:3:1: Exported", "api/planted.go:7:6: T", "api/planted.go:11:1: Method",
		"api/planted.go:25:7: C"}, found)
}

func TestPlantedPaths(t *testing.T) {
	for _, line := range []string{`x = "/work/tree"`, "cd /root/go", "(/home/anna/x)", `"C:\Users\x"`,
		"/Users/Anna/x"} {
		require.True(t, machinePath.MatchString(line), line)
	}
	for _, line := range []string{"/var/lib/kilonova", "$root/root/.ssh", "https://example.org/home/x", "network/",
		"/workers"} {
		require.False(t, machinePath.MatchString(line), line)
	}
}
