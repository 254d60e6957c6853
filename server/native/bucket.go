package native

import (
	"errors"
	"io"
	"mime"
	"net/http"
	"path"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

const objectsPerPage = 100

var (
	objectsQuery = onlyParameter(`"prefix": {"type": "string"}, "marker": {"type": "string"},
		"versions": {"type": "string", "enum": ["true", "false"]}, "version_marker": {"type": "string"}`)
	objectQuery = schema.Must(`{"type": "object", "additionalProperties": false, "required": ["key"],
		"properties": {"key": {"type": "string", "minLength": 1}, "version": {"type": "string", "minLength": 1}}}`)
)

// bucketRoutes offer the object storage to callers that have a token, and no key with which to sign for S3.
// A key is a parameter, because clients and proxies clean paths.
func (s *service) bucketRoutes() []httpapi.Route {
	const bucket, object = "/buckets/{name}", "/buckets/{name}/object"
	routes := []httpapi.Route{
		{Method: http.MethodGet, Path: "/buckets", Rule: s3.RuleRead, Query: noQuery, Handler: s.listBuckets,
			Doc: doc("listBuckets", "List the project's buckets", listOf[api.Bucket]("buckets"))},
		{Method: http.MethodPut, Path: bucket, Rule: s3.RuleManage, Query: noQuery, Status: http.StatusNoContent,
			Handler: s.createBucket,
			Doc:     doc("createBucket", "Create a bucket", nil)},
		{Method: http.MethodDelete, Path: bucket, Rule: s3.RuleManage, Query: noQuery, Status: http.StatusNoContent,
			Handler: s.deleteBucket,
			Doc:     doc("deleteBucket", "Delete an empty bucket", nil)},
		{Method: http.MethodGet, Path: bucket + "/objects", Rule: s3.RuleRead, Query: objectsQuery,
			Handler: s.listObjects,
			Doc:     doc("listObjects", "List 100 objects and folders", api.BucketPage{})},
		{Method: http.MethodGet, Path: object, Rule: s3.RuleRead, Query: objectQuery, Raw: true, Handler: s.getObject,
			Doc: doc("getObject", "Read an object", binary)},
		{Method: http.MethodPut, Path: object, Rule: s3.RuleWrite, Query: objectQuery, Raw: true,
			Status: http.StatusNoContent, Handler: s.putObject,
			Doc: putObjectDoc},
		{Method: http.MethodDelete, Path: object, Rule: s3.RuleWrite, Query: objectQuery, Status: http.StatusNoContent,
			Handler: s.deleteObject,
			Doc:     doc("deleteObject", "Delete an object", nil)},
	}
	for i, route := range routes {
		routes[i].Handler = func(r *httpapi.Request) (any, error) {
			switch {
			case r.Caller.ProjectID == "": // S3 relies on it: each of its keys belongs to a project
				return nil, httpapi.Forbidden("buckets belong to projects (want a token for a project)")
			case s.opts.Objects == nil:
				return nil, httpapi.Conflict("this server has no object storage (want the setting server.s3.enabled)")
			case r.Method != http.MethodGet && hasUncheckedCondition(r):
				return nil, httpapi.BadRequest("this route checks no sum, and no condition but If-None-Match: * " +
					"(want the API of S3)")
			}
			return route.Handler(r)
		}
	}
	return routes
}

// hasUncheckedCondition reports whether a write relies on a header that these routes would ignore.
func hasUncheckedCondition(r *httpapi.Request) bool {
	for name, values := range r.Header {
		onlyNew := r.Method == http.MethodPut && name == "If-None-Match" && values[0] == "*"
		if (strings.HasPrefix(name, "If-") && !onlyNew) || strings.HasPrefix(name, "X-Amz-") || name == "Content-Md5" {
			return true
		}
	}
	return false
}

func (s *service) listBuckets(r *httpapi.Request) (any, error) {
	found, err := s.opts.Objects.Buckets(r.Context(), r.Caller)
	all := []api.Bucket{}
	for _, b := range found {
		all = append(all, api.Bucket{Name: b.Name, ProjectID: string(b.ProjectID), CreatedAt: stamp(b.CreatedAt)})
	}
	return map[string]any{"buckets": all}, err
}

func (s *service) createBucket(r *httpapi.Request) (any, error) {
	return nil, s.opts.Objects.CreateBucket(r.Context(), r.Caller, r.Vars["name"], s3.NewBucket{})
}

func (s *service) deleteBucket(r *httpapi.Request) (any, error) {
	return nil, s.opts.Objects.DeleteBucket(r.Context(), r.Caller, r.Vars["name"])
}

func (s *service) listObjects(r *httpapi.Request) (_ any, err error) {
	query := r.Query()
	l := s3.Listing{Prefix: query.Get("prefix"), Delimiter: "/", After: query.Get("marker"), Max: objectsPerPage}
	var (
		found       s3.Page[objects.Object]
		nextVersion string
	)
	switch {
	case query.Get("versions") == "true":
		found, err = s.opts.Objects.Versions(r.Context(), r.Caller, r.Vars["name"], l, query.Get("version_marker"))
		nextVersion = s3.NextVersion(found)
	case query.Has("version_marker"):
		err = httpapi.BadRequest("version_marker needs versions=true")
	default:
		found, err = s.opts.Objects.List(r.Context(), r.Caller, r.Vars["name"], l)
	}
	if err != nil {
		return nil, err
	}
	v := api.BucketPage{Objects: []api.BucketObject{}, Folders: list(found.Prefixes),
		Versioning: string(found.Bucket.Versioning), VersionMarker: nextVersion}
	for _, o := range found.Items {
		v.Objects = append(v.Objects, api.BucketObject{Key: o.Key, Size: o.Size, ModifiedAt: stamp(o.Modified),
			Version: found.Bucket.VersionOf(o), Superseded: o.Superseded != 0, DeleteMarker: o.Marker})
	}
	if found.Truncated {
		v.Marker = found.Last
	}
	return v, nil
}

func (s *service) getObject(r *httpapi.Request) (any, error) {
	p := s3.Path{Bucket: r.Vars["name"], Key: r.Query().Get("key"), Version: r.Query().Get("version")}
	o, data, err := s.opts.Objects.Get(r.Context(), r.Caller, p, s3.Whole)
	if err != nil {
		return nil, err
	}
	defer func() { _ = data.Close() }()
	// An object shares its origin with the dashboard, so browsers must neither show nor run it.
	h := r.Writer.Header()
	h.Set("Content-Type", "application/octet-stream")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": path.Base(o.Key)}))
	h.Set("Content-Length", strconv.FormatInt(o.Size, 10))
	r.Writer.WriteHeader(http.StatusOK)
	_, _ = io.Copy(r.Writer, data) // the client sees a failure by the length
	return httpapi.Written, nil
}

func (s *service) putObject(r *httpapi.Request) (any, error) {
	if r.ContentLength < 0 {
		return nil, httpapi.Statusf(http.StatusLengthRequired, "an object needs a Content-Length")
	}
	if r.Query().Has("version") {
		return nil, httpapi.BadRequest("a write cannot choose its version")
	}
	target := s3.Target{Path: s3.Path{Bucket: r.Vars["name"], Key: r.Query().Get("key")}}
	target.If.Absent = r.Header.Get("If-None-Match") == "*"
	if media := r.Header.Get("Content-Type"); media != "" {
		target.Headers = []objects.Pair{{Key: "content-type", Value: media}}
	}
	return nil, receiveUpload(r, func(data io.Reader) error {
		_, err := s.opts.Objects.Put(r.Context(), r.Caller, target, &s3.Body{Reader: data, Size: r.ContentLength})
		if errors.Is(err, objects.ErrPrecondition) {
			return httpapi.Statusf(http.StatusPreconditionFailed, "an object has this key already")
		}
		return err
	})
}

func (s *service) deleteObject(r *httpapi.Request) (any, error) {
	one := []objects.Deletion{{Key: r.Query().Get("key"), Version: r.Query().Get("version")}}
	results, err := s.opts.Objects.Delete(r.Context(), r.Caller, r.Vars["name"], one)
	if err != nil {
		return nil, err
	}
	return nil, results[0].Err
}
