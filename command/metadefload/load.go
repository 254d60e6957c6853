// Package metadefload loads Glance's files of metadata definitions through the Image API.
package metadefload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/gophercloud/gophercloud/v2"
)

// File is a file with one namespace.
type File struct {
	Path, Namespace string
	body            map[string]json.RawMessage
}

// Read reads files, and the *.json files in directories. It fails if one is not a namespace, or if
// two have the same namespace.
func Read(paths []string) ([]File, error) {
	var files []File
	seen := map[string]string{}
	for _, path := range paths {
		names, err := expand(path)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			f, err := readFile(name)
			if err != nil {
				return nil, err
			}
			if other, ok := seen[f.Namespace]; ok {
				return nil, fmt.Errorf("%s and %s both have the namespace %s", other, name, f.Namespace)
			}
			seen[f.Namespace] = name
			files = append(files, f)
		}
	}
	return files, nil
}

// expand returns the path of a file, or the paths of the JSON files in a directory.
func expand(path string) (names []string, err error) {
	info, err := os.Stat(path)
	if err != nil || !info.IsDir() {
		return []string{path}, err
	}
	entries, err := os.ReadDir(path)
	for _, e := range entries {
		if !e.IsDir() && filepath.Ext(e.Name()) == ".json" {
			names = append(names, filepath.Join(path, e.Name()))
		}
	}
	if err == nil && names == nil {
		err = fmt.Errorf("%s has no *.json files", path)
	}
	return names, err
}

func readFile(path string) (File, error) {
	f := File{Path: path}
	text, err := os.ReadFile(path)
	if err != nil {
		return f, err
	}
	if err := json.Unmarshal(text, &f.body); err != nil {
		return f, fmt.Errorf("%s: %w", path, err)
	}
	if json.Unmarshal(f.body["namespace"], &f.Namespace) != nil || f.Namespace == "" {
		return f, fmt.Errorf(`%s has no namespace (want a JSON object with the key "namespace")`, path)
	}
	removeReadOnly(f.body)
	return f, nil
}

// removeReadOnly makes a response of the API acceptable as a request.
func removeReadOnly(namespace map[string]json.RawMessage) {
	for _, key := range []string{"self", "schema", "created_at", "updated_at"} {
		delete(namespace, key)
	}
}

// Result says what was done with a file.
type Result struct {
	Namespace string `json:"namespace"`
	Action    string `json:"action"` // created, kept or replaced
	File      string `json:"file"`
}

// Rows returns results as a table with a heading.
func Rows(results []Result) [][]string {
	rows := [][]string{{"Namespace", "Action", "File"}}
	for _, r := range results {
		rows = append(rows, []string{r.Namespace, r.Action, r.File})
	}
	return rows
}

// Loader uploads files of metadata definitions through the Image API. It also works with an external
// Glance.
type Loader struct {
	Glance    *gophercloud.ServiceClient
	Overwrite bool              // replace namespaces that exist, instead of keeping them
	Explain   func(error) error // shortens an error of gophercloud
}

// Load loads files in turn. It stops at the first failure, and returns the results until then.
func (l Loader) Load(ctx context.Context, files []File) ([]Result, error) {
	results := []Result{}
	for _, f := range files {
		action, err := l.load(ctx, f)
		if err != nil {
			return results, fmt.Errorf("%s: %w", f.Path, err)
		}
		results = append(results, Result{f.Namespace, action, f.Path})
	}
	return results, nil
}

// load tries to create the namespace first, so that the server validates the file before anything
// is deleted.
func (l Loader) load(ctx context.Context, f File) (action string, err error) {
	refusal := l.create(ctx, f.body)
	if refusal == nil {
		return "created", nil
	}
	if !gophercloud.ResponseCodeIs(refusal, http.StatusConflict) {
		return "", l.Explain(refusal)
	}
	var old map[string]json.RawMessage
	_, err = l.Glance.Get(ctx, l.url(f), &old, nil)
	switch {
	case gophercloud.ResponseCodeIs(err, http.StatusNotFound): // the conflict is inside the file
		return "", l.Explain(refusal)
	case err != nil:
		return "", l.Explain(err)
	case !l.Overwrite:
		return "kept", nil
	}
	removeReadOnly(old)
	return "replaced", l.replace(ctx, f, old)
}

// replace deletes a namespace and creates it from the file. After a failure it tries to restore the
// old one. An interrupt does not stop it between the steps.
func (l Loader) replace(ctx context.Context, f File, old map[string]json.RawMessage) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	if err := l.update(ctx, f, map[string]any{"namespace": f.Namespace, "protected": false}); err != nil {
		return l.Explain(err)
	}
	if _, err := l.Glance.Delete(ctx, l.url(f), nil); err != nil {
		return l.failed(err, l.update(ctx, f, old))
	}
	if err := l.create(ctx, f.body); err != nil {
		return l.failed(err, l.create(ctx, old))
	}
	return nil
}

func (l Loader) failed(cause, restore error) error {
	if restore != nil {
		restore = fmt.Errorf("restore the old namespace: %w", l.Explain(restore))
	}
	return errors.Join(l.Explain(cause), restore)
}

func (l Loader) url(f File) string {
	return l.Glance.ServiceURL("metadefs", "namespaces", url.PathEscape(f.Namespace))
}

func (l Loader) create(ctx context.Context, body any) error {
	_, err := l.Glance.Post(ctx, l.Glance.ServiceURL("metadefs", "namespaces"), body, nil, nil)
	return err
}

func (l Loader) update(ctx context.Context, f File, body any) error {
	_, err := l.Glance.Put(ctx, l.url(f), body, nil, &gophercloud.RequestOpts{OkCodes: []int{http.StatusOK}})
	return err
}
