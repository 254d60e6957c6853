package cloud

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Names returns those of the clouds in the first clouds.yaml.
func Names(o Options) ([]string, error) {
	_, all, err := readClouds(o.cloudsFiles(), "clouds")
	return slices.Sorted(maps.Keys(all)), err
}

// configFiles returns the paths at which openstackclient looks for a file such as clouds.yaml, in
// its order. first are further directories after the current one.
func configFiles(stem string, first ...string) (files []string) {
	dirs := append([]string{"."}, first...)
	if dir := os.Getenv("XDG_CONFIG_HOME"); dir != "" {
		dirs = append(dirs, filepath.Join(dir, "openstack"))
	}
	if dir, err := os.UserHomeDir(); err == nil {
		dirs = append(dirs, filepath.Join(dir, ".config", "openstack"))
	}
	if runtime.GOOS != "windows" { // every user could create it there
		dirs = append(dirs, "/etc/openstack")
	}
	for _, dir := range dirs {
		for _, ending := range []string{".yaml", ".yml", ".json"} {
			if dir != "" {
				files = append(files, filepath.Join(dir, stem+ending))
			}
		}
	}
	return files
}

// cloudsFiles returns the paths to look for a clouds.yaml at: those of openstackclient, the data
// directory of an agent on this machine, where a development agent writes one, and the machine's file.
func (o Options) cloudsFiles() []string {
	if file := os.Getenv("OS_CLIENT_CONFIG_FILE"); file != "" {
		return []string{file}
	}
	files := configFiles("clouds", os.Getenv("KILONOVA_DATA_DIR"))
	if runtime.GOOS == "windows" {
		return files
	}
	return append(files, o.machineFile())
}

// readClouds returns the first file that exists, or "", and the clouds under a key of it. They are not
// decoded, so that a mistake in one does not affect the others. A file that cannot be read is an
// error: the next one could have another cloud of the same name.
func readClouds(files []string, key string) (file string, all map[string]yaml.Node, err error) {
	for _, file := range files {
		if _, err := os.Stat(file); err != nil && (len(files) > 1 || errors.Is(err, fs.ErrNotExist)) {
			continue
		}
		text, err := os.ReadFile(file)
		if err != nil {
			return file, nil, err
		}
		var root yaml.Node
		if err := yaml.Unmarshal(text, &root); err != nil {
			return file, nil, fmt.Errorf("%s: %s%s", file, strings.TrimPrefix(err.Error(), "yaml: "),
				pick(indentingTab.Match(text), " (want spaces to indent, not tabs)", ""))
		}
		if len(root.Content) == 0 {
			return file, nil, nil
		}
		dropRepeatedKeys(&root)
		top, err := members(*root.Content[0], "the file")
		if err == nil {
			all, err = members(top[key], key)
		}
		if err != nil {
			err = fmt.Errorf("%s: %w", file, err)
		}
		return file, all, err
	}
	return "", nil, nil
}

// dropRepeatedKeys keeps the last of equal keys in each mapping, as openstackclient does.
func dropRepeatedKeys(node *yaml.Node) {
	for _, child := range node.Content {
		dropRepeatedKeys(child)
	}
	seen := map[string]bool{}
	for i := len(node.Content) - 2; i >= 0 && node.Kind == yaml.MappingNode; i -= 2 {
		key := node.Content[i].Value
		if seen[key] && key != "<<" {
			node.Content = slices.Delete(node.Content, i, i+2)
		}
		seen[key] = true
	}
}

var indentingTab = regexp.MustCompile(`(?m)^ *\t`)

// members decodes a mapping. Its errors have no values, which may be secrets.
func members(node yaml.Node, what string) (all map[string]yaml.Node, err error) {
	if node.Kind == yaml.AliasNode {
		node = *node.Alias
	}
	if node.IsZero() || node.Tag == "!!null" {
		return nil, nil
	}
	if node.Kind != yaml.MappingNode {
		return nil, fmt.Errorf("line %d: %s is a single value or a list (want keys with values)", node.Line, what)
	}
	var wrong *yaml.TypeError
	err = node.Decode(&all)
	if errors.As(err, &wrong) {
		err = errors.New(wrong.Errors[0])
	}
	return all, err
}

// readCloud returns the settings of a named cloud, with those of its profile and of secure.yaml.
func readCloud(name string, files ...string) (*settings, error) {
	file, all, err := readClouds(files, "clouds")
	if err != nil {
		return nil, err
	} else if file == "" {
		return nil, fmt.Errorf("cloud %q not found: there is no %s", name,
			commas(slices.DeleteFunc(files,
				func(f string) bool { return len(files) > 1 && filepath.Ext(f) != ".yaml" })))
	}
	secureFiles := append([]string{filepath.Join(filepath.Dir(file), "secure.yaml")}, configFiles("secure")...)
	if named := os.Getenv("OS_CLIENT_SECURE_FILE"); named != "" {
		secureFiles = []string{named}
	}
	secureFile, secure, err := readClouds(secureFiles, "clouds")
	if err != nil {
		return nil, err
	}
	if all[name].Kind == 0 && secure[name].Kind == 0 {
		return nil, fmt.Errorf("cloud %q not found in %s (%s)", name, file, pick(len(all) == 0,
			`it has no clouds under the key "clouds"`, "want one of "+commas(slices.Sorted(maps.Keys(all)))))
	}
	c := &settings{origin: fmt.Sprintf("cloud %q in %s", name, file), values: map[string]string{}}
	if err := cmp.Or(c.add(secureFile, secure[name]), c.add(file, all[name])); err != nil {
		return nil, err
	}
	if profile := c.get("profile", "cloud"); profile != "" {
		file, public, err := readClouds(configFiles("clouds-public"), "public-clouds")
		return c, cmp.Or(err, c.add(file, public[profile]))
	}
	return c, nil
}

// add adds the settings that are still missing. Those in auth come before those beside it.
func (c *settings) add(file string, cloud yaml.Node) error {
	beside, err1 := members(cloud, "the cloud")
	auth, err2 := members(beside["auth"], "auth")
	if err := cmp.Or(err1, err2); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	for _, section := range []map[string]yaml.Node{auth, beside} {
		for _, key := range slices.Sorted(maps.Keys(section)) {
			node := section[key]
			if node.Kind == yaml.AliasNode {
				node = *node.Alias
			}
			if key == "regions" && len(node.Content) > 0 { // the first is the default, a name or {name: ...}
				node = *node.Content[0]
				if region, err := members(node, key); err == nil {
					node = region["name"]
				}
			}
			key = strings.ReplaceAll(key, "-", "_")
			for i := 0; key == "kilonova_addresses" && i < len(node.Content); i++ { // a list in place of a text
				node.Value += "," + node.Content[i].Value
			}
			if node.Tag != "!!null" && c.values[key] == "" {
				c.values[key] = node.Value
			}
		}
	}
	return nil
}
