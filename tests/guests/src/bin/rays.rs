//! Renders mirroring spheres as text by tracing rays: 32-bit floats.

#![forbid(unsafe_code)]

type Vector = [f32; 3];

const WIDTH: usize = 64;
const HEIGHT: usize = 24;
const SAMPLES: usize = 8;
const LIGHT: Vector = [-0.48, 0.8, -0.36];

struct Sphere {
    centre: Vector,
    radius: f32,
}

fn dot(a: Vector, b: Vector) -> f32 {
    a[0] * b[0] + a[1] * b[1] + a[2] * b[2]
}

/// `a` + `factor` × `b`.
fn along(a: Vector, factor: f32, b: Vector) -> Vector {
    [a[0] + factor * b[0], a[1] + factor * b[1], a[2] + factor * b[2]]
}

fn unit(a: Vector) -> Vector {
    along([0.0; 3], 1.0 / dot(a, a).sqrt(), a)
}

fn nearest(scene: &[Sphere], origin: Vector, direction: Vector) -> Option<(f32, &Sphere)> {
    let hits = scene.iter().filter_map(|sphere| {
        let offset = along(sphere.centre, -1.0, origin);
        let middle = dot(offset, direction);
        let square = middle * middle - dot(offset, offset) + sphere.radius * sphere.radius;
        (square > 0.0).then(|| (middle - square.sqrt(), sphere)).filter(|hit| hit.0 > 0.01)
    });
    hits.min_by(|a, b| a.0.total_cmp(&b.0))
}

fn brightness(scene: &[Sphere], origin: Vector, direction: Vector, bounces: u32) -> f32 {
    let Some((distance, sphere)) = nearest(scene, origin, direction) else { return 0.1 };
    let point = along(origin, distance, direction);
    let normal = unit(along(point, -1.0, sphere.centre));
    let direct = nearest(scene, point, LIGHT).map_or(dot(normal, LIGHT).max(0.0), |_| 0.0);
    let mirrored = along(direction, -2.0 * dot(direction, normal), normal);
    let indirect = if bounces == 0 { 0.0 } else { brightness(scene, point, mirrored, bounces - 1) };
    0.7 * direct + 0.3 * indirect
}

fn main() {
    let ring = (0..9).map(|index| (index as f32 * 0.7).sin_cos());
    let ring = ring.map(|(x, z)| Sphere { centre: [3.0 * x, 0.0, 7.0 + 3.0 * z], radius: 0.9 });
    let floor = Sphere { centre: [0.0, -101.0, 7.0], radius: 100.0 };
    let scene: Vec<_> = ring.chain([floor]).collect();
    let sample = |column: usize, row: usize| {
        let x = column as f32 / (WIDTH * SAMPLES) as f32 - 0.5;
        let y = 0.1 - 0.75 * row as f32 / (HEIGHT * SAMPLES) as f32;
        brightness(&scene, [0.0, 2.0, 0.0], unit([x, y, 1.0]), 3)
    };
    for row in 0..HEIGHT {
        let pixel = |column: usize| {
            let samples = (0..SAMPLES * SAMPLES).map(|index| {
                sample(column * SAMPLES + index % SAMPLES, row * SAMPLES + index / SAMPLES)
            });
            let mean = samples.sum::<f32>() / (SAMPLES * SAMPLES) as f32;
            char::from(b" .:-=+*#%@"[((mean * 10.0) as usize).min(9)])
        };
        println!("{}", (0..WIDTH).map(pixel).collect::<String>());
    }
}
