// Package codec defines the binary formats that nodes store and exchange: their primitives (decoder.go), the commands
// in the log (kind.go, command.go, write.go), and their versions (version.go).
//
// Decoders never panic and never allocate more than their input justifies. Input that they do not
// understand (another version, an unknown kind) gives the same error on every replica. Decoded
// byte slices alias the input.
//
// Package fsm applies commands, and package wire has the messages that carry them.
package codec
