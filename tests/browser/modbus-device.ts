// A Modbus TCP device with eight holding registers. It records its connections and the functions
// that it is asked for.

import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';

const READ_HOLDING = 3;
const ILLEGAL_ADDRESS = 2;
/** The length of a read request, with its header. */
const REQUEST_BYTES = 12;

export class ModbusDevice {
  readonly registers = Buffer.alloc(16);
  readonly functions = new Set<number>();
  /** The number of connections that have sent a request. */
  connections = 0;
  private readonly sockets = new Set<Socket>();
  private readonly server = createServer((socket) => {
    this.sockets.add(socket);
    socket.once('data', () => this.connections++);
    socket.on('data', (request: Buffer) => socket.write(this.respond(request)));
    // A node ends its connections with a reset.
    socket.on('error', () => {});
  });

  /** Returns its address. */
  async start(): Promise<string> {
    await once(this.server.listen(0, '127.0.0.1'), 'listening');
    return `127.0.0.1:${(this.server.address() as AddressInfo).port}`;
  }

  stop(): void {
    this.server.close();
    for (const socket of this.sockets) socket.destroy();
  }

  private respond(request: Buffer): Buffer {
    const code = request.readUInt8(7);
    this.functions.add(code);
    const [from, count] =
      request.length === REQUEST_BYTES
        ? [request.readUInt16BE(8), request.readUInt16BE(10)]
        : [0, 0];
    const data = this.registers.subarray(2 * from, 2 * (from + count));
    const body =
      code === READ_HOLDING && data.length === 2 * count
        ? [code, data.length, ...data]
        : [code | 0x80, ILLEGAL_ADDRESS];
    return Buffer.from([
      ...request.subarray(0, 4),
      0,
      body.length + 1,
      request.readUInt8(6),
      ...body,
    ]);
  }
}
