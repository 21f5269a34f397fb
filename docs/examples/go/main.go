// An HTTP server that counts requests, echoes bodies and calls other services.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"sync/atomic"
	"syscall"
)

// The node opens the listening socket, and passes it as this descriptor.
const listenerDescriptor = 3

var (
	requests atomic.Int64
	client   = http.Client{Transport: &http.Transport{DialContext: dial}}
)

func listen() (net.Listener, error) {
	// All goroutines share one thread, so a blocking descriptor would stop them all.
	if err := syscall.SetNonblock(listenerDescriptor, true); err != nil {
		return nil, err
	}
	return net.FileListener(os.NewFile(listenerDescriptor, "listener"))
}

// dial connects to the service that the host of the address names.
func dial(_ context.Context, _, address string) (net.Conn, error) {
	service, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	descriptor, err := syscall.Open("/net/"+service, syscall.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	if err := syscall.SetNonblock(descriptor, true); err != nil {
		syscall.Close(descriptor)
		return nil, err
	}
	file := os.NewFile(uintptr(descriptor), service)
	defer file.Close() // The connection has its own reference.
	return net.FileConn(file)
}

func count(response http.ResponseWriter, _ *http.Request) {
	fmt.Fprintln(response, "request", requests.Add(1))
}

func echo(response http.ResponseWriter, request *http.Request) {
	body, err := io.ReadAll(request.Body)
	if err != nil {
		http.Error(response, err.Error(), http.StatusBadRequest)
		return
	}
	response.Write(body)
}

func call(response http.ResponseWriter, request *http.Request) {
	answer, err := client.Get("http://" + request.PathValue("service") + "/")
	if err != nil {
		http.Error(response, err.Error(), http.StatusBadGateway)
		return
	}
	defer answer.Body.Close()
	response.WriteHeader(answer.StatusCode)
	io.Copy(response, answer.Body)
}

func main() {
	listener, err := listen()
	if err != nil {
		log.Fatal(err)
	}
	http.HandleFunc("/", count)
	http.HandleFunc("/echo", echo)
	http.HandleFunc("/call/{service}", call)
	log.Fatal(http.Serve(listener, nil))
}
