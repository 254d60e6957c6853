// Package objects stores the buckets, objects and multipart uploads of S3. Their data is in blobs, which
// are files on the servers (nomadlike/blob/objectstore). The state counts the references to each blob.
package objects

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Refuse returns an error whose Reason is one of S3's codes, such as NoSuchKey.
func Refuse(kind structs.Kind, code, format string, args ...any) error {
	err := structs.Errorf(kind, format, args...)
	err.Reason = code
	return err
}

// Errors of queries and commands.
var (
	ErrNoBucket  = Refuse(structs.KindNotFound, "NoSuchBucket", "The specified bucket does not exist")
	ErrNoKey     = Refuse(structs.KindNotFound, "NoSuchKey", "The specified key does not exist.")
	ErrNoVersion = Refuse(structs.KindNotFound, "NoSuchVersion", "The specified version does not exist.")
	ErrNoUpload  = Refuse(structs.KindNotFound, "NoSuchUpload",
		"The specified upload does not exist. It may have been aborted or completed.")
	ErrPrecondition = Refuse(structs.KindConflict, "PreconditionFailed",
		"At least one of the pre-conditions you specified did not hold")
)

// Pair is a tag or a header. A list of them needs much less memory than a map.
type Pair struct {
	Key   string `codec:"k"`
	Value string `codec:"v"`
}

// Permission is what a grant allows.
type Permission string

// The permissions of S3's access control lists.
const (
	Read        Permission = "READ"  // to list a bucket, or to read an object
	Write       Permission = "WRITE" // to write and delete the objects of a bucket
	ReadACL     Permission = "READ_ACP"
	WriteACL    Permission = "WRITE_ACP"
	FullControl Permission = "FULL_CONTROL"
)

// Everyone is the project of a grant to all callers, also those without a key.
const Everyone structs.ProjectID = "*"

// Grant gives a permission to a project that does not own the bucket.
type Grant struct {
	ProjectID  structs.ProjectID `codec:"p"`
	Permission Permission        `codec:"m"`
}
