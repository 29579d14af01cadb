package guest_test

import (
	"errors"
	"fmt"
	"log"

	"github.com/manykv/manykv/wasi/guest"
)

// Write two keys and read three, with one call to the host for each batch.
func Example() {
	b, err := guest.Open("") // the bucket of --bucket-map =files
	if err != nil {
		log.Print(err)
		return
	}
	defer b.Close()

	err = b.SetMany([]guest.Pair{{Key: "a", Value: []byte("1")}, {Key: "b", Value: []byte("2")}})
	if err != nil {
		log.Print(err)
		return
	}
	keys := []string{"b", "missing", "a"}
	pairs, err := b.GetMany(keys)
	if err != nil {
		log.Print(err)
		return
	}
	for i, p := range pairs {
		if p == nil {
			fmt.Println(keys[i], "does not exist")
			continue
		}
		fmt.Printf("%s is %s\n", p.Key, p.Value)
	}
}

func ExampleBucket_All() {
	b, err := guest.Open("")
	if err != nil {
		log.Print(err)
		return
	}
	defer b.Close()

	for key, err := range b.All() {
		if err != nil {
			log.Print(err)
			return
		}
		fmt.Println(key)
	}
}

// Append to a value without losing the writes of other guests.
func ExampleBucket_CAS() {
	b, err := guest.Open("")
	if err != nil {
		log.Print(err)
		return
	}
	defer b.Close()

	cas, err := b.CAS("log")
	for err == nil {
		var value []byte
		if value, _, err = cas.Current(); err != nil {
			cas.Close()
			break
		}
		err = cas.Swap(append(value, "one more line\n"...))
		conflict, ok := errors.AsType[*guest.ConflictError](err)
		if !ok {
			break
		}
		cas, err = conflict.CAS, nil // another guest was first, so try again
	}
	if err != nil {
		log.Print(err)
	}
}
