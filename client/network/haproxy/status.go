package haproxy

import (
	"encoding/csv"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// Status is what a running HAProxy says.
type Status struct {
	// Members says for each member with a finished check whether it is up. One that several listeners check must pass
	// for all of them.
	Members map[string]bool
	// Unchecked has the members whose first check has not ended.
	Unchecked []string
	// Listeners has the traffic since the last change, by the listeners' ids.
	Listeners map[string]networks.ListenerStats

	digest string // of its configuration
}

// statusCommand gives what parseStatus reads.
const statusCommand = "show info;show stat\n"

func parseStatus(answer string) (*Status, error) {
	info, table, found := strings.Cut(answer, "\n# ")
	if !found {
		return nil, errors.New("HAProxy's answer is incomplete")
	}
	s := &Status{Members: map[string]bool{}, Listeners: map[string]networks.ListenerStats{}}
	_, rest, _ := strings.Cut(info, "\ndescription: ")
	s.digest, _, _ = strings.Cut(rest, "\n")
	rows, err := csv.NewReader(strings.NewReader(table)).ReadAll()
	if err != nil || len(rows) == 0 {
		return nil, fmt.Errorf("read HAProxy's statistics: %w", err)
	}
	for _, row := range rows[1:] {
		field := func(name string) string { return row[max(0, slices.Index(rows[0], name))] }
		number := func(name string) int64 {
			n, _ := strconv.ParseInt(field(name), 10, 64) // empty is 0
			return n
		}
		switch name := field("svname"); {
		case name == "FRONTEND":
			s.Listeners[field("pxname")] = networks.ListenerStats{Active: number("scur"), Connections: number("stot"),
				BytesIn: number("bin"), BytesOut: number("bout"), Errors: number("ereq")}
		case name == "BACKEND":
		case strings.HasSuffix(field("check_status"), "INI"):
			s.Unchecked = append(s.Unchecked, name)
		default:
			others, known := s.Members[name]
			s.Members[name] = (others || !known) && !strings.HasPrefix(field("status"), "DOWN")
		}
	}
	return s, nil
}
