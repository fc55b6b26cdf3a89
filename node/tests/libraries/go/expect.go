package main

import (
	"errors"
	"fmt"
	"time"
)

// Any other error is a failed request.
var errWrong = errors.New("wrong answer")

func expect[T comparable](expected, found T, err error) error {
	if err == nil && found != expected {
		return fmt.Errorf("%w: expected %v, found %v", errWrong, expected, found)
	}
	return err
}

func await[T comparable](expected T, read func() (T, error)) error {
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
		if found, err := read(); err != nil || found == expected || time.Now().After(deadline) {
			return expect(expected, found, err)
		}
	}
}

type counters map[string]int64

// A counter may skip a number, because libraries repeat requests.
func (c counters) expectHigher(key string, count int64, err error) error {
	if err != nil {
		return err
	}
	before := c[key]
	c[key] = count
	if count <= before {
		return fmt.Errorf("%w: it went from %d to %d", errWrong, before, count)
	}
	return nil
}
