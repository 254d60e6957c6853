package ec2

import (
	"cmp"
	"maps"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// decodeForm fills a struct from parameters such as Filter.1.Value.2, and refuses each parameter that it
// has no field for. A field's parameter is its name with ID as Id, in any case, or the name in its tag:
//
//	Keys    []string `form:"Key,required"`
//	Tenancy string   `only:"default" lacks:"dedicated|host"`
//
// The tag only lists, separated by |, the values of a parameter that is accepted but not supported. The tag lacks
// lists AWS's other values, unless it takes any. These are refused as unsupported if the form has no other fault.
// Fields are strings, numbers, booleans, structs, and slices of them. A pointer stays nil without its parameter.
func decodeForm(params url.Values, into any) error {
	var lacking error
	root := &node{lacking: &lacking}
	for _, name := range slices.Sorted(maps.Keys(params)) {
		n, parts := root, strings.SplitN(name, ".", maxDepth+1)
		for i, part := range parts {
			part = strings.ToLower(part)
			if n.children[part] == nil {
				if n.children == nil {
					n.children = map[string]*node{}
				}
				n.children[part] = &node{name: strings.Join(parts[:i+1], "."), lacking: &lacking}
			}
			n = n.children[part]
		}
		if len(params[name]) != 1 || n.set {
			return invalid("The parameter %s is given more than once.", name)
		}
		if n.value, n.set = params[name][0], true; !utf8.ValidString(n.value) || strings.ContainsFunc(n.value, notXML) {
			return invalid("The parameter %s has a control character, or is not in UTF-8.", name)
		}
	}
	err := root.fill(reflect.ValueOf(into).Elem())
	return cmp.Or(err, lacking)
}

// maxDepth is more parts than the name of any parameter has.
const maxDepth = 12

// maxList bounds the elements of a list, for each of which an action may search or propose.
const maxList = 1000

// notXML reports whether an answer could not have the character.
func notXML(r rune) bool {
	return r < ' ' && r != '\t' && r != '\n' && r != '\r' || r == 0xfffe || r == 0xffff
}

// node is a parameter, or the common beginning of some.
type node struct {
	name     string
	value    string
	set      bool
	children map[string]*node // by the next part in lower case
	lacking  *error           // the first value of the whole form that is not supported
}

func (n *node) unknown() error {
	for !n.set {
		n = n.children[slices.Min(slices.Collect(maps.Keys(n.children)))]
	}
	return refuse("UnknownParameter", "The parameter %s is not recognized, or not supported.", n.name)
}

// leftover returns an error if a child has not been used.
func (n *node) leftover() error {
	if len(n.children) == 0 {
		return nil
	}
	return (&node{children: n.children}).unknown()
}

func (n *node) fill(v reflect.Value) (err error) {
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		return n.fill(v.Elem())
	case reflect.Struct:
		if n.value != "" {
			return n.unknown()
		}
		return cmp.Or(n.fillFields(v), n.leftover())
	case reflect.Slice:
		return n.fillList(v)
	case reflect.Bool:
		v.SetBool(strings.EqualFold(n.value, "true"))
		if n.set && !v.Bool() && !strings.EqualFold(n.value, "false") {
			return invalid("Invalid value %q for %s (want true or false).", n.value, n.name)
		}
	case reflect.Int, reflect.Int32, reflect.Int64:
		number, err := strconv.ParseInt(n.value, 10, 32)
		if n.set && err != nil {
			return invalid("Invalid value %q for %s (want a whole number).", n.value, n.name)
		}
		v.SetInt(number)
	default:
		v.SetString(n.value)
	}
	return n.leftover()
}

func parameterOf(f reflect.StructField) (name string, required bool) {
	name, required = strings.CutSuffix(f.Tag.Get("form"), ",required")
	return cmp.Or(name, strings.ReplaceAll(f.Name, "ID", "Id")), required
}

func (n *node) fillFields(v reflect.Value) error {
	for _, f := range reflect.VisibleFields(v.Type()) {
		if f.Anonymous || !f.IsExported() {
			continue
		}
		name, required := parameterOf(f)
		child := n.children[strings.ToLower(name)]
		delete(n.children, strings.ToLower(name))
		if required && (child == nil || child.value == "" && len(child.children) == 0) {
			return missing(strings.TrimPrefix(n.name+"."+name, "."))
		}
		if child == nil {
			continue
		}
		if err := child.fill(v.FieldByIndex(f.Index)); err != nil {
			return err
		}
		if err := child.checkSupport(f.Tag); err != nil {
			return err
		}
	}
	return nil
}

// checkSupport applies the tags only and lacks.
func (n *node) checkSupport(tag reflect.StructTag) error {
	isAmong := func(values string) bool {
		return slices.ContainsFunc(strings.Split(values, "|"),
			func(v string) bool { return strings.EqualFold(v, n.value) })
	}
	only, fixed := tag.Lookup("only")
	lacks, enumerated := tag.Lookup("lacks")
	switch {
	case (!fixed && !enumerated) || (fixed && isAmong(only)):
	case !enumerated || (n.value != "" && isAmong(lacks)):
		want := "another"
		if fixed {
			want = strconv.Quote(only)
		}
		*n.lacking = cmp.Or(*n.lacking,
			unsupported("The value %q for %s is not supported (want %s).", n.value, n.name, want))
	case fixed:
		return invalid("Invalid value %q for %s (want %q).", n.value, n.name, only)
	}
	return nil
}

// fillList takes the elements in the order of their numbers. 2013's clients send a single one without a number.
func (n *node) fillList(v reflect.Value) error {
	numbered := map[int]*node{}
	for key, child := range n.children { // order-free: sorted below
		if i, err := strconv.Atoi(key); err == nil && i >= 0 && strconv.Itoa(i) == key {
			numbered[i] = child
			delete(n.children, key)
		}
	}
	if n.value != "" {
		numbered[-1] = &node{name: n.name, value: n.value, set: true}
	}
	if len(numbered) > maxList {
		return invalid("The list %s has %d elements (want at most %d).", n.name, len(numbered), maxList)
	}
	v.Set(reflect.MakeSlice(v.Type(), len(numbered), len(numbered)))
	for i, number := range slices.Sorted(maps.Keys(numbered)) {
		if err := numbered[number].fill(v.Index(i)); err != nil {
			return err
		}
	}
	return n.leftover()
}

// fixedParameters returns the parameters that have the tag only.
func fixedParameters(t reflect.Type, prefix string) (names []string) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return nil
	}
	for _, f := range reflect.VisibleFields(t) {
		name, _ := parameterOf(f)
		if _, ok := f.Tag.Lookup("only"); ok {
			names = append(names, "`"+prefix+name+"`")
		} else if !f.Anonymous && f.IsExported() {
			names = append(names, fixedParameters(f.Type, prefix+name+".")...)
		}
	}
	return names
}

func checkDescription(text string) error {
	if len([]rune(text)) > 255 {
		return invalid("A description has at most 255 characters.")
	}
	return nil
}
