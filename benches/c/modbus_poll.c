/* The least that polling can cost: one loop on libmodbus that reads 100 registers of each device into a table of real numbers.
 * Usage: modbus_poll INTERVAL_US PORT...; 0 is as fast as it goes. Runs until a device is gone. */

#include <modbus/modbus.h>
#include <stdlib.h>
#include <time.h>

enum { REGISTERS = 100, NS_PER_S = 1000000000 };

int main(int argc, char **argv) {
    if (argc < 3) return 2;
    int count = argc - 2;
    long step_ns = atol(argv[1]) * 1000 / count;
    modbus_t *devices[count];
    volatile float *latest = calloc(count * REGISTERS / 2, sizeof(float));
    for (int i = 0; i < count; i++) {
        devices[i] = modbus_new_tcp("127.0.0.1", atoi(argv[i + 2]));
        if (modbus_connect(devices[i])) return 1;
    }
    struct timespec due;
    clock_gettime(CLOCK_MONOTONIC, &due);
    for (int i = 0;; i = (i + 1) % count) {
        if (step_ns) {
            due = (struct timespec){due.tv_sec + (due.tv_nsec + step_ns) / NS_PER_S, (due.tv_nsec + step_ns) % NS_PER_S};
            clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &due, NULL);
        }
        uint16_t words[REGISTERS];
        if (modbus_read_registers(devices[i], 0, REGISTERS, words) != REGISTERS) return 1;
        for (int at = 0; at < REGISTERS; at += 2) latest[(i * REGISTERS + at) / 2] = modbus_get_float_abcd(words + at);
    }
}
