package api

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/internal/oslo"
	"github.com/kilonova-cloud/kilonova/server/network"
)

// A decoder converts a value of a JSON body. Like Neutron it accepts strings for numbers and
// booleans. Its error says what is wrong with the value and what is accepted.
type decoder[V any] func(raw any) (V, error)

// show returns a JSON value for an error message.
func show(raw any) string {
	text, err := json.Marshal(raw)
	if err != nil {
		return "the value"
	}
	if len(text) > 100 {
		return string(text[:100]) + "..."
	}
	return string(text)
}

// typed returns an error for which Neutron has a class of its own. format has one verb, for the value.
func typed(class, format string, raw any) error {
	e := structs.Errorf(structs.KindInvalid, format, strings.Trim(show(raw), `"`))
	e.Reason = class
	return e
}

// failing replaces the errors of a decoder with a typed one.
func failing[V any](d decoder[V], class, format string) decoder[V] {
	return func(raw any) (V, error) {
		v, err := d(raw)
		if err != nil {
			err = typed(class, format, raw)
		}
		return v, err
	}
}

// invalidValue returns the answer to a decoder's error.
func invalidValue(attribute string, err error) error {
	if network.ReasonOf(err) != "" {
		return err
	}
	return httpapi.BadRequest("Invalid input for %s. Reason: %s.", attribute, err)
}

// text accepts strings of at most max characters. It refuses NUL, which separates the parts of the
// keys in the state.
func text(max int) decoder[string] {
	return func(raw any) (string, error) {
		s, ok := raw.(string)
		switch {
		case !ok:
			return "", fmt.Errorf("%s is not a valid string", show(raw))
		case utf8.RuneCountInString(s) > max:
			return "", fmt.Errorf("%s exceeds maximum length of %d", show(raw), max)
		case strings.ContainsRune(s, 0):
			return "", fmt.Errorf("%s contains a NUL character", show(raw))
		}
		return s, nil
	}
}

func boolean(raw any) (bool, error) {
	if on, ok := oslo.ParseBool(fmt.Sprint(raw)); ok {
		return on, nil
	}
	return false, typed("InvalidInput", "Invalid input for operation: '%s' cannot be converted to boolean. Use true or "+
		"false.", raw)
}

// inverted is boolean for attributes that are stored as their opposite.
func inverted(raw any) (bool, error) {
	on, err := boolean(raw)
	return !on, err
}

// integer accepts numbers from min to max.
func integer(min, max int) decoder[int] {
	return func(raw any) (int, error) {
		n, err := strconv.Atoi(fmt.Sprint(raw))
		if errors.Is(err, strconv.ErrSyntax) {
			return 0, typed("InvalidInput", "Invalid input for operation: '%s' is not an integer.", raw)
		}
		if err != nil || n < min || n > max {
			return 0, fmt.Errorf("%s is not an integer from %d to %d", show(raw), min, max)
		}
		return n, nil
	}
}

// uuid accepts UUIDs. As in Neutron the dashes may be missing.
func uuid[ID ~string](raw any) (ID, error) {
	s, _ := raw.(string)
	digits := strings.ReplaceAll(s, "-", "")
	if len(digits) != 32 || strings.Trim(strings.ToLower(digits), "0123456789abcdef") != "" {
		return "", fmt.Errorf("%s is not a valid UUID", show(raw))
	}
	return ID(strings.ToLower(s)), nil
}

// optional also accepts null, for which it returns the zero value.
func optional[V any](d decoder[V]) decoder[V] {
	return func(raw any) (v V, err error) {
		if raw == nil {
			return v, nil
		}
		return d(raw)
	}
}

// orEmpty is optional that also accepts "".
func orEmpty[V any](d decoder[V]) decoder[V] {
	return func(raw any) (V, error) {
		if raw == "" {
			raw = nil
		}
		return optional(d)(raw)
	}
}

// pointer is optional for values whose zero value has a meaning.
func pointer[V any](d decoder[V]) decoder[*V] {
	return func(raw any) (*V, error) {
		if raw == nil {
			return nil, nil
		}
		v, err := d(raw)
		return &v, err
	}
}

func address(raw any) (netip.Addr, error) {
	s, _ := raw.(string)
	a, err := netip.ParseAddr(s)
	if err != nil || a.Zone() != "" || a.Is4In6() {
		return netip.Addr{}, fmt.Errorf("%s is not a valid IP address", show(raw))
	}
	return a, nil
}

func cidr(raw any) (netip.Prefix, error) {
	s, _ := raw.(string)
	p, err := netip.ParsePrefix(s)
	if err != nil || p.Addr().Is4In6() {
		return netip.Prefix{}, fmt.Errorf("%s is not a valid IP subnet (want, for example, 10.0.0.0/24)", show(raw))
	}
	return p, nil
}

// cidrOrAddress also accepts an address, which is a prefix of full length.
func cidrOrAddress(raw any) (netip.Prefix, error) {
	if a, err := address(raw); err == nil {
		return netip.PrefixFrom(a, a.BitLen()), nil
	}
	return cidr(raw)
}

func macAddress(raw any) (string, error) {
	s, _ := raw.(string)
	hw, err := net.ParseMAC(s)
	if err != nil || len(hw) != 6 || hw.String() == "00:00:00:00:00:00" || hw.String() == "ff:ff:ff:ff:ff:ff" {
		return "", fmt.Errorf("%s is not a valid MAC address", show(raw))
	}
	return hw.String(), nil
}

// unicastMAC accepts the MAC addresses that an interface can have.
func unicastMAC(raw any) (string, error) {
	mac, err := macAddress(raw)
	if hw, _ := net.ParseMAC(mac); err == nil && hw[0]&1 != 0 {
		return "", fmt.Errorf("%s is a multicast MAC address (want an even first byte)", show(raw))
	}
	return mac, err
}

// portMAC is unicastMAC that returns a random address for null.
func portMAC(raw any) (string, error) {
	if raw != nil {
		return unicastMAC(raw)
	}
	n := rand.Uint32()
	return net.HardwareAddr{0xfa, 0x16, 0x3e, byte(n >> 16), byte(n >> 8), byte(n)}.String(), nil
}

// oneOf accepts some strings.
func oneOf[V ~string](values ...V) decoder[V] {
	return func(raw any) (V, error) {
		if s, ok := raw.(string); ok && slices.Contains(values, V(s)) {
			return V(s), nil
		}
		return "", fmt.Errorf("%s is not in %v", show(raw), values)
	}
}

// maxItems bounds every list in a resource, because some checks compare each pair of items.
const maxItems = 1000

// list accepts lists of what item accepts, and null for the empty list.
func list[V any](item decoder[V]) decoder[[]V] {
	return func(raw any) ([]V, error) {
		values, ok := raw.([]any)
		if !ok && raw != nil {
			return nil, fmt.Errorf("%s is not a list", show(raw))
		}
		if len(values) > maxItems {
			return nil, fmt.Errorf("the list has %d items (want at most %d)", len(values), maxItems)
		}
		var all []V
		for _, raw := range values {
			v, err := item(raw)
			if err != nil {
				return nil, err
			}
			all = append(all, v)
		}
		return all, nil
	}
}

// unique is list without repetitions.
func unique[V comparable](item decoder[V]) decoder[[]V] {
	return func(raw any) ([]V, error) {
		all, err := list(item)(raw)
		for i, v := range all {
			if slices.Contains(all[:i], v) {
				return nil, fmt.Errorf("duplicate item %v", v)
			}
		}
		return all, err
	}
}

// object accepts objects with all required keys, which end with a !, and no others than those
// named.
func object(raw any, keys ...string) (map[string]any, error) {
	o, ok := raw.(map[string]any)
	if !ok {
		return nil, fmt.Errorf("%s is not an object", show(raw))
	}
	known := map[string]bool{}
	for _, k := range keys {
		name, required := strings.CutSuffix(k, "!")
		known[name] = true
		if _, has := o[name]; required && !has {
			return nil, fmt.Errorf("%s lacks %s", show(raw), name)
		}
	}
	for name := range o {
		if !known[name] {
			return nil, fmt.Errorf("unexpected key %q in %s", name, show(raw))
		}
	}
	return o, nil
}

// anyObject accepts any object, as JSON.
func anyObject(raw any) ([]byte, error) {
	o, ok := raw.(map[string]any)
	if !ok {
		return nil, fmt.Errorf("%s is not an object", show(raw))
	}
	return json.Marshal(o)
}
