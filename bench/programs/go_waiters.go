// The load of bench/waiters.sh, which describes the arguments and the output.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"flotilla"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	must(0, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func main() {
	what, count, seconds := os.Args[1], must(strconv.Atoi(os.Args[2])), must(time.ParseDuration(os.Args[3]+"s"))
	ctx, config := context.Background(), flotilla.ConfigFromEnv()
	config.Namespace = "app"
	db := must(flotilla.Connect(ctx, config))
	var handovers atomic.Int64
	for i := 0; i < count; i++ {
		if what == "lock" {
			go func() {
				for ; ; handovers.Add(1) {
					must(0, must(db.Lock(ctx, fmt.Sprint("lock/", os.Getpid()), nil, 10*time.Second)).Revoke(ctx))
				}
			}()
		} else {
			w := must(db.Watch(ctx, flotilla.Key(fmt.Sprint("idle/", i))))
			go func() { must(w.Next(ctx)) }()
		}
	}
	time.Sleep(time.Second)
	before, cpu := handovers.Load(), cpuTime()
	time.Sleep(seconds)
	fmt.Println(handovers.Load()-before, (cpuTime() - cpu).Seconds(), handovers.Load())
}
