package kv

// ReplaceOptions are the options for replacing a bucket with another one.
type ReplaceOptions struct {
	// KeepAs is a name for the old contents, which are otherwise deleted. The name must be free, unless it has contents
	// that an earlier replacement of this bucket has kept. Those are then deleted, unless they are the new contents.
	KeepAs string
	// AllowEmpty lets a bucket without pairs replace the old contents.
	AllowEmpty bool
	// MinPairs is the smallest number of new pairs, such as "5000", or a percentage of the old pairs, such as "50%".
	// The default is "90%". Kept contents may also return if they still have 90% of the pairs with which they were kept.
	MinPairs string
}
