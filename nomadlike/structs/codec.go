package structs

import "github.com/kilonova-cloud/kilonova/nomadlike/structs/msgpack"

// Encode returns the encoding of v for the log or for RPC. Equal values have equal bytes on every
// server.
func Encode(v any) ([]byte, error) { return msgpack.Encode(v) }

// Decode decodes data into v. It skips fields that v does not have, because newer servers may send
// them.
func Decode(data []byte, v any) error { return msgpack.Decode(data, v) }
