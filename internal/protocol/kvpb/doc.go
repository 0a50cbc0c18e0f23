// Package kvpb is the code generated from proto/kv: the gRPC services of a node and their messages.
package kvpb
