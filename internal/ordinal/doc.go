// Package ordinal says in an error which element of a list is wrong. It counts from 1, as people do.
package ordinal
