package simulator

import (
	"fmt"
	"iter"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"
	"uuid"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

// props are values in the form that a wmi.Service returns. Lists are replaced, never changed. A name
// in lower case is a note of the simulator, which no call returns.
type props map[string]any

func (p props) text(name string) string   { v, _ := p[name].(string); return v }
func (p props) number(name string) uint64 { v, _ := p[name].(uint64); return v }
func (p props) flag(name string) bool     { v, _ := p[name].(bool); return v }
func (p props) list(name string) []any    { v, _ := p[name].([]any); return v }

func (p props) texts(name string) (texts []string) {
	for _, v := range p.list(name) {
		texts = append(texts, fmt.Sprint(v))
	}
	return texts
}

// has reports whether none of the properties is null.
func (p props) has(names ...string) bool {
	return !slices.ContainsFunc(names, func(name string) bool { return p[name] == nil })
}

// first returns the first element of a list, or "".
func (p props) first(name string) string { return append(p.texts(name), "")[0] }

func (p props) set(values props) {
	for name, v := range values {
		p[name] = canonical(v)
	}
}

// canonical converts a Go value to the form of props. An int is taken for an unsigned number.
func canonical(value any) any {
	switch v := reflect.ValueOf(value); {
	case v.Kind() == reflect.String:
		return v.String()
	case v.Kind() == reflect.Bool:
		return v.Bool()
	case v.Kind() == reflect.Int:
		return uint64(v.Int())
	case v.CanInt():
		return v.Int()
	case v.CanUint():
		return v.Uint()
	case v.Kind() == reflect.Slice:
		list := make([]any, v.Len())
		for i := range list {
			list[i] = canonical(v.Index(i).Interface())
		}
		return list
	}
	return value
}

type object struct {
	props
	class *class
	path  wmi.Path
	key   string      // keyOf(path)
	live  func(props) // if set, updates the values that depend on time
	job   *job        // if the object is one
}

var keyEscapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

// newObject returns an object with a path. It fills the keys that only repeat the class or the host.
func (h *Host) newObject(className string, values props) *object {
	o := &object{class: classes[strings.ToLower(className)], props: props{
		"CreationClassName": className, "SystemCreationClassName": systemClass, "SystemName": h.config.Name,
	}}
	o.set(values)
	var keys []string
	for _, name := range o.class.keys() {
		if text, ok := o.props[name].(string); ok {
			keys = append(keys, name+`="`+keyEscapes.Replace(text)+`"`)
		} else {
			keys = append(keys, fmt.Sprint(name, "=", o.props[name]))
		}
	}
	suffix := "." + strings.Join(keys, ",")
	if keys == nil {
		suffix = "=@"
	}
	o.path = wmi.Path(fmt.Sprintf(`\\%s\%s:%s%s`, h.config.Name, o.class.namespace, className, suffix))
	o.key = keyOf(o.path)
	return o
}

func keyOf[T ~string](path T) string {
	_, key, _ := strings.Cut(string(path), ":")
	return strings.ToLower(key)
}

func (o *object) id() string   { return o.text("InstanceID") }
func (o *object) name() string { return o.text("ElementName") }

// reference returns the path as a property has it. Its letter case differs, as it can on Windows.
func (o *object) reference() string {
	return strings.Replace(string(o.path), `\virtualization\`, `\Virtualization\`, 1)
}

func (o *object) clone() *object {
	c := *o
	c.props = maps.Clone(o.props)
	return &c
}

// export returns the object as a call does: with the selected properties, or with all for nil.
func (o *object) export(selected []string) wmi.Object {
	out := wmi.Object{Class: o.class.name, Path: o.path, Values: wmi.Values{}, Bits: o.class.bits}
	for _, p := range o.class.properties {
		if selected == nil || slices.Contains(selected, p.name) {
			if out.Values[p.name] = o.props[p.name]; o.list(p.name) != nil {
				out.Values[p.name] = slices.Clone(o.list(p.name))
			}
		} else if p.key && !slices.Contains(selected, pathProperty) {
			out.Path = ""
		}
	}
	return out
}

func (o *object) refresh() *object {
	if o.live != nil {
		o.live(o.props)
	}
	return o
}

// objects yields every object, with the VM that it belongs to or nil.
func (h *Host) objects() iter.Seq2[*object, *vm] {
	return func(yield func(*object, *vm) bool) {
		each := func(v *vm, lists ...[]*object) bool {
			for _, list := range lists {
				for _, o := range list {
					if !yield(o, v) {
						return false
					}
				}
			}
			return true
		}
		more := each(nil, h.fixed, h.storage)
		for _, v := range h.vms {
			more = more && each(v, []*object{v.system}, v.config, v.runtime)
			for _, c := range v.checkpoints {
				more = more && each(v, c)
			}
		}
		_ = more && each(nil, h.jobs)
	}
}

// find returns the object that a path names, or nil.
func (h *Host) find(path string) (*object, *vm) {
	key := keyOf(path)
	for o, v := range h.objects() {
		if o.key == key {
			return o, v
		}
	}
	return nil, nil
}

// resolve returns the object that an argument refers to, which must be of a class.
func (h *Host) resolve(path, className string) (*object, *vm, error) {
	if c, _ := classOf(wmi.Path(path)); !c.is(className) {
		return nil, nil, violation{invalid("reference %q (want a %s)", path, className)}
	}
	o, v := h.find(path)
	if o == nil {
		return nil, nil, comError(guessGoneReference, "%s was not found", path)
	}
	return o, v, nil
}

func classOf(path wmi.Path) (*class, error) {
	_, rest, found := strings.Cut(string(path), ":")
	if !found {
		return nil, violation{comError(invalidPath, "invalid path %q", path)}
	}
	return findClass(path.Namespace(), rest[:strings.IndexAny(rest+".", ".=")])
}

func filter[T any](list []T, keep func(T) bool) (kept []T) {
	for _, element := range list {
		if keep(element) {
			kept = append(kept, element)
		}
	}
	return kept
}

// search returns the first element that matches, or nil.
func search[T any](list []*T, match func(*T) bool) *T {
	if i := slices.IndexFunc(list, match); i >= 0 {
		return list[i]
	}
	return nil
}

func newGUID() string { return strings.ToUpper(uuid.NewV4().String()) }

func datetime(t time.Time) string { return t.UTC().Format(wmi.TimeLayout) + "+000" }
