package blobstream

import "github.com/kilonova-cloud/kilonova/nomadlike/structs"

// BlobRequest asks for the bytes of a blob.
type BlobRequest struct {
	SHA512 string `codec:"s"`
	Offset int64  `codec:"o"` // first byte to send
	Local  bool   `codec:"l"` // use only the called server's own store, not other servers
	// Sure makes the called server verify its copy first. Hosts set it after they received damaged
	// bytes.
	Sure bool `codec:"su,omitempty"`
	// Host is set by compute hosts. The server may refuse them with BlobChunk.Busy when it is busy.
	Host bool `codec:"h,omitempty"`
	// NoHosts says that the caller needs the blob from a server, because the hosts that it was
	// referred to were unreachable or sent wrong bytes.
	NoHosts bool `codec:"nh,omitempty"`
	// Without has the RPC addresses of hosts that did not have the blob or sent wrong bytes. The
	// server stops referring callers to them.
	Without []string `codec:"w,omitempty"`
}

// BlobChunk is a part of a blob.
type BlobChunk struct {
	Size int64  `codec:"n"` // of the whole blob; only the first chunk needs it
	Data []byte `codec:"d"`
	// Busy refuses the request because too many callers read this blob now. Hosts may have the RPC
	// addresses of hosts that have the blob.
	Busy  bool     `codec:"b,omitempty"`
	Hosts []string `codec:"h,omitempty"`
}

// BlobKeepRequest asks a server whether it has a blob. If so, the server also resets the blob's
// age, so that it is not removed soon.
type BlobKeepRequest struct {
	SHA512 string `codec:"s"`
}

// BlobKeepResponse is the answer to a BlobKeepRequest.
type BlobKeepResponse struct {
	Has bool `codec:"h"`
}

// BlobFetchedRequest reports that a host has a complete and verified copy of an image, and can send
// it to other hosts.
type BlobFetchedRequest struct {
	HostID structs.HostID `codec:"h"`
	Epoch  uint64         `codec:"e"` // of the host's session
	SHA512 string         `codec:"s"`
}

// BlobWriteRequest starts the upload of an image that a host created. BlobChunks with Size bytes
// follow. The server acknowledges the upload when the image is active.
type BlobWriteRequest struct {
	HostID      structs.HostID  `codec:"h"`
	Epoch       uint64          `codec:"e"`
	ImageID     structs.ImageID `codec:"i"`
	DiskFormat  string          `codec:"f"`
	Size        int64           `codec:"n"`
	VirtualSize int64           `codec:"v"`
}

// BlobPullRequest asks a server to copy a blob from another server into its own store.
type BlobPullRequest struct {
	SHA512 string `codec:"s"`
	From   string `codec:"f"` // RPC address
}
