use statsd::Repeat;
use statsd::registry::TtlSecs;

use super::{Effect, Effects};

const PLAIN: Effect = Effect {
    repeat: Repeat::Count { rate: 1.0 },
    scale: 1.0,
    ttl: TtlSecs(0),
    mapped: false,
    tagged: false,
    replaced: false,
};

#[test]
fn lines_that_do_the_same_share_an_effect() {
    let others = [
        Effect {
            repeat: Repeat::Count { rate: 0.5 },
            ..PLAIN
        },
        Effect {
            repeat: Repeat::Gauge,
            ..PLAIN
        },
        Effect {
            repeat: Repeat::Observe {
                divisor: 1.0,
                weight: 1.0,
            },
            ..PLAIN
        },
        Effect {
            scale: 0.0,
            ..PLAIN
        },
        Effect {
            scale: -0.0,
            ..PLAIN
        },
        Effect {
            ttl: TtlSecs(1),
            ..PLAIN
        },
        Effect {
            mapped: true,
            ..PLAIN
        },
        Effect {
            tagged: true,
            ..PLAIN
        },
    ];
    let mut effects = Effects::default();
    let plain = effects.add(PLAIN);
    let indexes = others.map(|effect| effects.add(effect));

    assert_eq!(effects.add(PLAIN), plain);
    assert_eq!(effects.list.len(), 1 + others.len());
    for (index, effect) in indexes.into_iter().zip(others) {
        assert_ne!(index, plain);
        assert_eq!(*effects.get(index), effect);
    }
}

#[test]
fn the_place_of_an_effect_is_reused_when_its_last_line_has_gone() {
    let mut effects = Effects::default();
    let index = effects.add(PLAIN);
    effects.add(PLAIN);

    effects.release(index);
    assert_eq!(effects.add(PLAIN), index, "one line still had it");
    effects.release(index);
    effects.release(index);
    assert_eq!(effects.table.len(), 0);

    let other = Effect {
        ttl: TtlSecs(1),
        ..PLAIN
    };
    assert_eq!(effects.add(other), index);
    assert_eq!(*effects.get(index), other);
    assert_eq!(effects.list.len(), 1);
}
