//! An HTTP server that counts requests.
const std = @import("std");
const wasi = std.os.wasi;

/// The node opens the listening socket, and passes it as this descriptor.
const listener: wasi.fd_t = 3;

var count: u64 = 0;

fn serve(io: std.Io, client: std.Io.File) !void {
    var input: [4096]u8 = undefined;
    var output: [1024]u8 = undefined;
    var reader = client.readerStreaming(io, &input);
    var writer = client.writerStreaming(io, &output);
    var server = std.http.Server.init(&reader.interface, &writer.interface);
    var request = try server.receiveHead();

    count += 1;
    var text: [32]u8 = undefined;
    try request.respond(try std.fmt.bufPrint(&text, "request {d}\n", .{count}), .{ .keep_alive = false });
}

pub fn main(init: std.process.Init) !void {
    while (true) {
        var client: std.Io.File = .{ .handle = undefined, .flags = .{ .nonblocking = false } };
        if (wasi.sock_accept(listener, .{}, &client.handle) != .SUCCESS) return error.CannotAccept;
        defer client.close(init.io);
        serve(init.io, client) catch |failure| std.log.warn("client: {t}", .{failure});
    }
}
