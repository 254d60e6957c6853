package simulator

import (
	_ "embed"
	"encoding/xml"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

// schemaText has one member on each line, and superclasses before their subclasses. Levels of the
// hierarchy that have no member of interest are left out.
//
//go:embed schema.tsv
var schemaText string

// classes has the schema by the lower-case names of its classes.
var classes = parseSchema(schemaText)

type class struct {
	namespace  wmi.Namespace
	name       string
	super      *class
	properties map[string]property // by lower-case name, with the inherited ones
	methods    map[string]method
	bits       map[string]int // see wmi.Object
}

type property struct {
	name, cimType string
	key, settable bool
}

type method struct {
	class   string // that declares it
	static  bool
	in, out map[string]string // CIM types by name
}

func parseSchema(text string) map[string]*class {
	all := map[string]*class{}
	for _, line := range strings.Split(strings.TrimSpace(text), "\n")[1:] {
		f := strings.Split(line, "\t")
		c := all[strings.ToLower(f[1])]
		if c == nil {
			c = &class{namespace: wmi.Namespace(f[0]), name: f[1], super: all[strings.ToLower(f[2])]}
			c.properties, c.methods = map[string]property{}, map[string]method{}
			c.bits = map[string]int{}
			if c.super != nil {
				maps.Copy(c.bits, c.super.bits)
				c.properties, c.methods = maps.Clone(c.super.properties), maps.Clone(c.super.methods)
			}
			all[strings.ToLower(c.name)] = c
		}
		switch member, cimType, access := f[3], f[4], f[5]; access {
		case "call", "static":
			in, out, _ := strings.Cut(strings.TrimPrefix(cimType, "in("), ") out(")
			c.methods[member] = method{c.name, access == "static", parameters(in), parameters(strings.Trim(out, ")"))}
		case "r", "w", "key":
			c.properties[strings.ToLower(member)] = property{member, cimType, access == "key", access != "r"}
			var bits int
			if _, err := fmt.Sscanf(cimType, "uint%d", &bits); err == nil {
				c.bits[member] = bits
			}
		}
	}
	return all
}

func parameters(text string) map[string]string {
	types := map[string]string{}
	for _, p := range strings.Fields(text) {
		name, cimType, _ := strings.Cut(p, ":")
		types[name] = cimType
	}
	return types
}

// is reports whether c is the named class or one of its subclasses.
func (c *class) is(name string) bool {
	return c != nil && (strings.EqualFold(c.name, name) || c.super.is(name))
}

// keys returns the names of the key properties, in the order of a path.
func (c *class) keys() (names []string) {
	for _, p := range c.properties {
		if p.key {
			names = append(names, p.name)
		}
	}
	slices.Sort(names)
	return names
}

func findClass(namespace wmi.Namespace, name string) (*class, error) {
	if c := classes[strings.ToLower(name)]; c != nil && strings.EqualFold(string(c.namespace), string(namespace)) {
		return c, nil
	}
	return nil, violation{comError(wmi.InvalidClass, "%s has no class %s", namespace, name)}
}

// parseSettings reads CIM-XML strictly. It must describe the class want or one of its subclasses.
func parseSettings(text, want string) (*object, error) {
	var instance struct {
		XMLName    xml.Name `xml:"INSTANCE"`
		Class      string   `xml:"CLASSNAME,attr"`
		Properties []struct {
			XMLName xml.Name
			Name    string   `xml:"NAME,attr"`
			Type    string   `xml:"TYPE,attr"`
			Value   string   `xml:"VALUE"`
			Array   []string `xml:"VALUE.ARRAY>VALUE"`
		} `xml:",any"`
	}
	bad := func(format string, args ...any) (*object, error) {
		return nil, violation{refuse(guessBadSettings, format, args...)}
	}
	if err := xml.Unmarshal([]byte(text), &instance); err != nil {
		return bad("invalid settings: %v", err)
	}
	o := &object{class: classes[strings.ToLower(instance.Class)], props: props{}}
	if !o.class.is(want) {
		return bad("settings of class %q (want %s)", instance.Class, want)
	}
	for _, given := range instance.Properties {
		texts, cimType := []string{given.Value}, given.Type
		if given.XMLName.Local == "PROPERTY.ARRAY" {
			texts, cimType = given.Array, cimType+"[]"
		}
		p, found := o.class.properties[strings.ToLower(given.Name)]
		switch {
		case !found:
			return bad("%s has no property %s", o.class.name, given.Name)
		case !p.settable:
			return bad("%s.%s is read-only", o.class.name, p.name)
		case p.cimType != cimType:
			return bad("%s.%s as %s (want %s)", o.class.name, p.name, cimType, p.cimType)
		}
		values := make([]any, len(texts))
		for i, text := range texts {
			var err error
			if values[i], err = parseValue(text, given.Type); err != nil {
				return bad("%s.%s: %v", o.class.name, p.name, err)
			}
		}
		if o.props[p.name] = values; cimType == given.Type {
			o.props[p.name] = values[0]
		}
	}
	return o, nil
}

func parseValue(text, cimType string) (any, error) {
	switch cimType {
	case "string":
		return text, nil
	case "boolean":
		return strconv.ParseBool(text)
	}
	bits, err := strconv.Atoi(strings.TrimPrefix(cimType, "uint"))
	if err != nil {
		return nil, fmt.Errorf("unknown type %s", cimType)
	}
	return strconv.ParseUint(text, 10, bits)
}

func parseAllSettings(texts []string, want string) (all []*object, err error) {
	all = make([]*object, len(texts))
	for i := 0; i < len(texts) && err == nil; i++ {
		all[i], err = parseSettings(texts[i], want)
	}
	return all, err
}
