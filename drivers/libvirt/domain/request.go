package domain

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// request reads extra specs and image properties, and keeps the first refusal.
type request struct {
	extraSpecs map[string]string
	properties map[string]string // of the instance's image
	rescue     map[string]string // of the rescue image
	err        error
}

func newRequest(p *Plan) *request {
	r := &request{extraSpecs: p.Spec.ExtraSpecs, properties: p.Spec.Properties()}
	if p.Rescue != nil {
		r.rescue = p.Rescue.Properties
	}
	return r
}

func (r *request) fail(format string, args ...any) {
	if r.err == nil {
		r.err = invalid(format, args...)
	}
}

// value is one extra spec or image property. An empty one counts as absent.
type value struct {
	request           *request
	source, key, text string
}

func (r *request) flavor(key string) value {
	return value{r, "flavor extra spec", key, strings.TrimSpace(r.extraSpecs[key])}
}

func (r *request) image(key string) value {
	return value{r, "image property", key, strings.TrimSpace(r.properties[key])}
}

func (r *request) rescueImage(key string) value {
	return value{r, "rescue image property", key, strings.TrimSpace(r.rescue[key])}
}

// stableRescue reports whether the rescue disk is added to the guest's usual hardware.
func (r *request) stableRescue() bool {
	return r.rescueImage("hw_rescue_bus").given() || r.rescueImage("hw_rescue_device").given()
}

// booted returns a property that decides whether a system can boot. In a rescue that is not stable,
// that of the rescue image takes precedence.
func (r *request) booted(key string) value {
	if r.stableRescue() {
		return r.image(key)
	}
	return r.rescueImage(key).or(r.image(key))
}

// agreed returns hw:NAME of the flavor or hw_NAME of the image, and refuses them if they differ.
func (r *request) agreed(name string) value {
	flavor, image := r.flavor("hw:"+name), r.image("hw_"+name)
	if flavor.given() && image.given() && normalized(flavor.text) != normalized(image.text) {
		image.refuse("it conflicts with %s", flavor)
	}
	return flavor.or(image)
}

// normalized returns text in lower case, and each spelling of a boolean as true or false.
func normalized(text string) string {
	switch text = strings.ToLower(text); text {
	case "1", "t", "y", "yes", "on":
		return "true"
	case "0", "f", "n", "no", "off":
		return "false"
	}
	return text
}

func (v value) String() string { return fmt.Sprintf("%s %s=%q", v.source, v.key, v.text) }

func (v value) given() bool { return v.text != "" }

func (v value) or(other value) value {
	if v.given() {
		return v
	}
	return other
}

func (v value) refuse(format string, args ...any) {
	v.request.fail("%s cannot be met: %s", v, fmt.Sprintf(format, args...))
}

// oneOf returns the value in lower case, or "" if it is absent or refused.
func (v value) oneOf(allowed ...string) string {
	text := strings.ToLower(v.text)
	if text == "" || slices.Contains(allowed, text) {
		return text
	}
	v.request.fail("%s is not supported (want %s)", v, strings.Join(allowed, ", "))
	return ""
}

// model is oneOf for a kind of device. models maps each value to the device that QEMU needs for it,
// or to "" if it needs none.
func (v value) model(host *Host, models map[string]string) string {
	name := v.oneOf(slices.Sorted(maps.Keys(models))...)
	if device := models[name]; device != "" && !host.hasDevice(device) {
		v.refuse("QEMU on this host has no device %s", device)
	}
	return name
}

func (v value) isTrue() bool {
	text := normalized(v.text)
	if text != "" && text != "true" && text != "false" {
		v.request.fail("%s is invalid (want true or false)", v)
	}
	return text == "true"
}

// number returns the value, or 0 if it is absent or refused.
func (v value) number(low, high int64) int64 {
	if !v.given() {
		return 0
	}
	n, err := strconv.ParseInt(v.text, 10, 64)
	if err != nil || n < low || n > high {
		v.request.fail("%s is invalid (want a number from %d to %d)", v, low, high)
		return 0
	}
	return n
}

func onOff(on bool) string {
	if on {
		return "on"
	}
	return "off"
}

func yesNo(yes bool) string {
	if yes {
		return "yes"
	}
	return "no"
}
