// A load generator for etcd that uses its official client.
//
//	load ENDPOINTS leader                                          the endpoint of the leader
//	load ENDPOINTS put|get OUTSTANDING CONNECTIONS SECONDS BYTES   throughput and latency
//	load ENDPOINTS fill OUTSTANDING CONNECTIONS KEYS BYTES         throughput for new keys
//	load ENDPOINTS probe                                           whether writes succeed again
//
// Each prints one line of JSON. `probe` prints a line when it is ready, reads a line, and prints another once a write
// that started after that is acknowledged.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"sort"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.uber.org/zap"
)

const (
	keys       = 100000 // they are reused, so that the stored data does not grow over time
	readKeys   = 1000   // written before reads are measured
	warmUp     = 0.2    // duration of the warm-up, relative to the measurement
	patience   = 30 * time.Second
	probeEvery = 10 * time.Millisecond
)

func main() {
	endpoints := strings.Split(os.Args[1], ",")
	switch what := os.Args[2]; what {
	case "leader":
		show(leader(endpoints))
	case "probe":
		probe(endpoints)
	case "fill":
		show(fill(connect(endpoints, number(4)), number(3), number(5), value(6)))
	default:
		seconds, err := strconv.ParseFloat(os.Args[5], 64)
		check(err)
		show(measure(connect(endpoints, number(4)), what == "get", number(3), seconds, value(6)))
	}
}

// measure keeps a fixed number of requests in flight, and returns the elapsed seconds and each request's latency.
func measure(clients []*clientv3.Client, reads bool, outstanding int, seconds float64, value string) interface{} {
	key := func(i int64) string { return fmt.Sprintf("%d-%d", outstanding, i%keys) }
	ask := func(client *clientv3.Client, i int64) error { return put(client, key(i), value) }
	if reads {
		ask = func(client *clientv3.Client, i int64) error {
			_, err := client.Get(context.Background(), key(i%readKeys))
			return err
		}
		for i := int64(0); i < readKeys; i++ {
			check(put(clients[0], key(i), value))
		}
	}
	var failed int64
	begin := time.Now().Add(time.Duration(seconds * warmUp * float64(time.Second)))
	end := begin.Add(time.Duration(seconds * float64(time.Second)))
	took := make([][]float64, outstanding)
	together(clients, outstanding, func(client *clientv3.Client, worker int, i int64) bool {
		asked := time.Now()
		err := ask(client, i)
		answered := time.Now()
		if err != nil {
			atomic.AddInt64(&failed, 1)
		} else if answered.After(begin) && answered.Before(end) {
			took[worker] = append(took[worker], answered.Sub(asked).Seconds())
		}
		return answered.Before(end)
	})
	all := []float64{}
	for _, each := range took {
		all = append(all, each...)
	}
	sort.Float64s(all)
	if len(all) == 0 {
		check(fmt.Errorf("no answers within %g seconds", seconds))
	}
	percentile := func(part float64) float64 { return 1000 * all[int(part*float64(len(all)-1))] }
	return map[string]interface{}{
		"rate": float64(len(all)) / seconds, "p50_ms": percentile(0.5), "p99_ms": percentile(0.99), "failed": failed,
	}
}

// fill writes new keys, and returns the rates of the first and the last tenth, and the longest time without a reply.
func fill(clients []*clientv3.Client, outstanding int, count int, value string) interface{} {
	answers := make(chan time.Time, outstanding)
	go together(clients, outstanding, func(client *clientv3.Client, _ int, i int64) bool {
		if i > int64(count) {
			return false
		}
		for put(client, fmt.Sprintf("key-%d", i), value) != nil {
		}
		answers <- time.Now()
		return true
	})
	at := []time.Time{time.Now()}
	longest := 0.0
	for len(at) <= count {
		at = append(at, <-answers)
		longest = math.Max(longest, at[len(at)-1].Sub(at[len(at)-2]).Seconds())
	}
	tenth := count / 10
	rate := func(last int) float64 { return float64(tenth) / at[last].Sub(at[last-tenth]).Seconds() }
	return map[string]float64{"first_rate": rate(tenth), "last_rate": rate(count), "gap_ms": 1000 * longest}
}

// together calls `step` with consecutive numbers, from one goroutine per request in flight, while it returns true.
func together(clients []*clientv3.Client, outstanding int, step func(*clientv3.Client, int, int64) bool) {
	var begun int64
	var workers sync.WaitGroup
	for worker := 0; worker < outstanding; worker++ {
		workers.Add(1)
		go func(worker int) {
			defer workers.Done()
			for step(clients[worker%len(clients)], worker, atomic.AddInt64(&begun, 1)) {
			}
		}(worker)
	}
	workers.Wait()
}

// probe starts a write on each member every few milliseconds, since one sent to a dead leader never gets a reply.
func probe(endpoints []string) {
	acknowledged := make(chan time.Time)
	for _, endpoint := range endpoints {
		client := connect([]string{endpoint}, 1)[0]
		go func() {
			for {
				go func(begun time.Time) {
					if put(client, "probe", "") == nil {
						acknowledged <- begun
					}
				}(time.Now())
				time.Sleep(probeEvery)
			}
		}()
	}
	<-acknowledged
	show("begun")
	lost := make(chan time.Time)
	go func() {
		bufio.NewReader(os.Stdin).ReadString('\n')
		lost <- time.Now()
	}()
	since := time.Now().Add(patience)
	for {
		select {
		case since = <-lost:
		case begun := <-acknowledged:
			if begun.After(since) {
				show("acknowledged")
				return
			}
		}
	}
}

// leader waits until all members know the same leader, and returns its endpoint.
func leader(endpoints []string) string {
	client := connect(endpoints, 1)[0]
	for {
		leaders, own := map[uint64]bool{}, map[uint64]string{}
		for _, endpoint := range endpoints {
			context, cancel := context.WithTimeout(context.Background(), time.Second)
			if status, err := client.Status(context, endpoint); err == nil {
				leaders[status.Leader] = true
				own[status.Header.MemberId] = endpoint
			}
			cancel()
		}
		for id := range leaders {
			if len(own) == len(endpoints) && len(leaders) == 1 && own[id] != "" {
				return own[id]
			}
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func connect(endpoints []string, connections int) []*clientv3.Client {
	log := zap.NewProductionConfig()
	log.Level.SetLevel(zap.FatalLevel) // errors from members that have not started yet are expected
	clients := make([]*clientv3.Client, connections)
	for i := range clients {
		client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, DialTimeout: patience, LogConfig: &log})
		check(err)
		clients[i] = client
	}
	return clients
}

func put(client *clientv3.Client, key string, value string) error {
	_, err := client.Put(context.Background(), key, value)
	return err
}

func number(place int) int {
	value, err := strconv.Atoi(os.Args[place])
	check(err)
	return value
}

func value(place int) string {
	return strings.Repeat("x", number(place))
}

func show(result interface{}) {
	check(json.NewEncoder(os.Stdout).Encode(result))
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
