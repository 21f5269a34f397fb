// Integrates the orbits of bodies around a star by the leapfrog method: 64-bit floats.
#include <math.h>
#include <stdio.h>

enum { BODIES = 24, STEPS = 6000 };

static struct body {
    double mass, place[3], speed[3];
} bodies[BODIES] = {{.mass = 1}};

// Changes the speeds by the pull during `time`, and returns the potential energy.
static double kick(double time) {
    double energy = 0;
    for (struct body *a = bodies; a < bodies + BODIES; a++) {
        for (struct body *b = bodies; b < a; b++) {
            double apart[3], square = 0;
            for (int axis = 0; axis < 3; axis++) {
                apart[axis] = b->place[axis] - a->place[axis];
                square += apart[axis] * apart[axis];
            }
            double inverse = 1 / sqrt(square), pull = time * inverse * inverse * inverse;
            for (int axis = 0; axis < 3; axis++) {
                a->speed[axis] += pull * b->mass * apart[axis];
                b->speed[axis] -= pull * a->mass * apart[axis];
            }
            energy -= a->mass * b->mass * inverse;
        }
    }
    return energy;
}

// Moves the bodies for `time`, and returns the kinetic energy.
static double drift(double time) {
    double energy = 0;
    for (struct body *a = bodies; a < bodies + BODIES; a++) {
        for (int axis = 0; axis < 3; axis++) {
            a->place[axis] += time * a->speed[axis];
            energy += a->mass * a->speed[axis] * a->speed[axis] / 2;
        }
    }
    return energy;
}

int main(void) {
    for (int index = 1; index < BODIES; index++) {
        double radius = 1 + 0.4 * index, x = cos(2.4 * index), y = sin(2.4 * index), speed = 1 / sqrt(radius);
        bodies[index] = (struct body){1e-5, {radius * x, radius * y, 0.01 * index}, {-speed * y, speed * x, 0}};
    }
    for (int step = 0; step <= STEPS; step++) {
        double energy = drift(0.005);
        energy += kick(0.01);
        drift(0.005);
        if (step % (STEPS / 4) == 0) printf("step %d: energy %.15e\n", step, energy);
    }
}
