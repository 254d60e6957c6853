package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/kilonova-cloud/kilonova/internal/userinfo"
)

// Problem is one error in a configuration.
type Problem struct {
	Where string // file:line,column; a flag; $VARIABLE
	What  string // the setting, what is wrong with it and what is accepted
}

func (p Problem) String() string { return p.Where + ": " + p.What }

// Problems are all errors in a configuration, so that the operator can fix them in one go.
type Problems []Problem

func (p Problems) Error() string {
	lines := make([]string, len(p))
	for i, one := range p {
		lines[i] = one.String()
	}
	return strings.Join(lines, "\n")
}

func (p *Problems) add(where, format string, args ...any) {
	*p = append(*p, Problem{Where: where, What: userinfo.Hide(fmt.Sprintf(format, args...))})
}

// sort orders the problems by file, line and column.
func (p Problems) sort() {
	slices.SortFunc(p, func(a, b Problem) int {
		fileA, lineA, columnA := splitPosition(a.Where)
		fileB, lineB, columnB := splitPosition(b.Where)
		return cmp.Or(strings.Compare(fileA, fileB), cmp.Compare(lineA, lineB), cmp.Compare(columnA, columnB),
			strings.Compare(a.What, b.What))
	})
}

func splitPosition(where string) (file string, line, column int) {
	file, position, _ := strings.CutLast(where, ":")
	_, _ = fmt.Sscanf(position, "%d,%d", &line, &column)
	return file, line, column
}

// sources are the positions at which settings and blocks are set, by path, for example
// "server.bootstrap_expect".
type sources map[string]string

// of returns the position of path, or that of the innermost block around it.
func (s sources) of(path string) string {
	for p := path; p != ""; p = parentPath(p) {
		if where, ok := s[p]; ok {
			return where
		}
	}
	return "configuration"
}

func parentPath(path string) string {
	if parent, _, ok := strings.CutLast(path, "."); ok {
		return parent
	}
	return ""
}

// JoinPath returns the path of a setting below a block; the path "" is the file itself.
func JoinPath(parent, name string) string {
	if parent == "" {
		return name
	}
	return parent + "." + name
}

func position(r hcl.Range) string {
	return fmt.Sprintf("%s:%d,%d", r.Filename, r.Start.Line, r.Start.Column)
}
