package msgpack

// The functions of go-msgpack, which tests compare with.
var (
	LibraryEncode = libraryEncode
	LibraryDecode = libraryDecode
)

// Failed reports whether the last input went to go-msgpack.
func (d *Decoder) Failed() bool { return d.failed }
