//! The components, classes and units that Home Assistant accepts.
//!
//! Home Assistant reports a refused announcement only in its own log. A later version may accept more than
//! these lists, so a mismatch is a warning.
//!
//! Source: the integrations `mqtt`, `sensor` and `binary_sensor` of Home Assistant 2026.12. The other
//! device classes are from the integrations of their components.

use fogfun_mqtt::config::DiscoveryEntity;

use crate::suggest;

/// A callback for a warning. It receives the discovery key at fault, a message and a remedy.
type WarnFn<'a> = dyn FnMut(&str, String, String) + 'a;

/// Warns of each setting for which Home Assistant would drop the entity or the setting.
pub(super) fn check(entity: &DiscoveryEntity, warn: &mut WarnFn<'_>) {
    let component = entity.component.as_str();
    if !has(COMPONENTS, component) {
        return check_word("component", component, &words(COMPONENTS), warn);
    }

    let text = |key: &str| entity.discovery.get(key).and_then(|value| value.as_str());
    let device_class = device_class_of(entity);
    if let (Some(class), Some(classes)) = (&device_class, device_classes(component)) {
        check_word("device_class", class, &classes, warn);
    }
    for (key, components) in [("state_class", "sensor"), ("unit_of_measurement", "sensor number")] {
        if text(key).is_some() && !has(components, component) {
            let message = format!(
                "Home Assistant ignores the {} of {}",
                key.replace('_', " "),
                with_article(component)
            );
            warn(key, message, "leave it out, or use `component: sensor`".to_owned());
        }
    }
    if component == "sensor" {
        if let Some(class) = text("state_class") {
            check_word("state_class", class, &words(STATE_CLASSES), warn);
        }
        if let (Some(class), Some(unit)) = (&device_class, text("unit_of_measurement")) {
            check_unit(class, unit, warn);
        }
    }

    check_combinations(entity, warn);
    for (components, key, abbreviation, example) in [
        (COMPONENTS_WITH_COMMANDS, "command_topic", "cmd_t", "home/heating/set"),
        ("select", "options", "ops", "[eco, comfort]"),
        ("event", "event_types", "evt_typ", "[press, hold]"),
        ("humidifier", "target_humidity_command_topic", "hum_cmd_t", "home/humidity/set"),
    ] {
        let is_given = entity.discovery.contains_key(key) || entity.discovery.contains_key(abbreviation);
        if has(components, component) && !is_given {
            let message =
                format!("Home Assistant does not create {} without `{key}`", with_article(component));
            warn("component", message, format!("for example `discovery: {{{key}: {example}}}`"));
        }
    }
}

/// Warns of keys that Home Assistant refuses only together with others, or no longer has.
fn check_combinations(entity: &DiscoveryEntity, warn: &mut WarnFn<'_>) {
    let text = |key: &str| entity.discovery.get(key).and_then(|value| value.as_str()).unwrap_or_default();
    let is = |components| has(components, &entity.component);
    let class = device_class_of(entity).unwrap_or_default();
    let unit = text("unit_of_measurement");
    for (key, is_refused, help) in [
        ("icon", !text("icon").contains(':'), "write it with its prefix, for example `mdi:fan`"),
        (
            "entity_category",
            is("sensor binary_sensor") && text("entity_category") == "config",
            "a sensor can only be `diagnostic`",
        ),
        ("options", is("sensor") && class != "enum", "add `deviceClass: enum`"),
        ("state_class", text("state_class") == "measurement_angle" && unit != "°", "add `unit: °`"),
        ("device_class", is("number") && has(NOT_NUMERIC, &class), "use `component: sensor`"),
    ] {
        if is_refused && entity.discovery.contains_key(key) {
            let message = format!(
                "Home Assistant does not create {} with this `{key}`",
                with_article(&entity.component)
            );
            warn(key, message, help.to_owned());
        }
    }
    if entity.discovery.contains_key("object_id") && !entity.discovery.contains_key("default_entity_id") {
        let help = format!("add `default_entity_id: {}.{}`", entity.component, text("object_id"));
        warn("object_id", "Home Assistant 2026.12 ignores `object_id`".to_owned(), help);
    }
}

/// Returns the device class as Home Assistant reads it: in lower case, except for a humidifier.
fn device_class_of(entity: &DiscoveryEntity) -> Option<String> {
    let class = entity.discovery.get("device_class")?.as_str()?;
    Some(if entity.component == "humidifier" { class.to_owned() } else { class.to_lowercase() })
}

fn with_article(component: &str) -> String {
    let article = if component.starts_with(['a', 'e', 'i', 'o', 'u']) { "an" } else { "a" };
    format!("{article} `{component}`")
}

fn check_word(key: &str, word: &str, known: &[&str], warn: &mut WarnFn<'_>) {
    if !known.contains(&word) {
        let what = key.replace('_', " ");
        let message = format!("Home Assistant does not create an entity with the {what} `{word}`");
        warn(key, message, suggest::help(word, known.iter().copied()));
    }
}

fn check_unit(class: &str, unit: &str, warn: &mut WarnFn<'_>) {
    let Some((_, units)) = SENSOR_UNITS.iter().find(|(classes, _)| has(classes, class)) else { return };
    // Home Assistant also accepts an older spelling of `var`, and the micro sign for the Greek letter, except
    // for a current.
    let micro = if class == "current" { "\u{b5}" } else { "\u{3bc}" };
    let spelt = unit.replace('\u{b5}', micro).replace("VAr", "var");
    if units.split(',').all(|known| known != spelt) {
        let message = format!("Home Assistant refuses the unit `{unit}` for the device class `{class}`");
        let help = match *units {
            "" => "leave the unit out".to_owned(),
            units => format!("use `{}`", units.replace(',', "` or `")),
        };
        warn("unit_of_measurement", message, help);
    }
}

/// Returns `None` for a component whose classes are not listed here.
fn device_classes(component: &str) -> Option<Vec<&'static str>> {
    match component {
        // `monetary` takes any currency as its unit.
        "sensor" | "number" => {
            Some(SENSOR_UNITS.iter().flat_map(|(classes, _)| words(classes)).chain(["monetary"]).collect())
        }
        "binary_sensor" => Some(words(BINARY_CLASSES)),
        "button" => Some(words("identify restart update")),
        "cover" => Some(words("awning blind curtain damper door garage gate shade shutter window")),
        "event" => Some(words("button doorbell motion")),
        "humidifier" => Some(words("dehumidifier humidifier")),
        "switch" => Some(words("outlet switch")),
        "update" => Some(words("firmware")),
        "valve" => Some(words("gas water")),
        _ => None,
    }
}

fn words(list: &str) -> Vec<&str> {
    list.split(' ').collect()
}

fn has(list: &str, word: &str) -> bool {
    words(list).contains(&word)
}

const COMPONENTS: &str = "\
    alarm_control_panel binary_sensor button camera climate cover date datetime device_automation \
    device_tracker event fan humidifier image infrared lawn_mower light lock notify number scene siren \
    select sensor switch tag text time update vacuum valve water_heater";

/// The components that require a `command_topic`.
const COMPONENTS_WITH_COMMANDS: &str = "\
    alarm_control_panel button date datetime fan humidifier light lock notify number scene siren select \
    switch text time";

/// The device classes that a sensor can have, and a number cannot.
const NOT_NUMERIC: &str = "date enum timestamp uptime";

const STATE_CLASSES: &str = "measurement measurement_angle total total_increasing";

const BINARY_CLASSES: &str = "\
    battery battery_charging carbon_monoxide cold connectivity door garage_door gas glass_break heat \
    light lock moisture motion moving occupancy opening plug power presence problem running safety smoke \
    sound tamper update vibration window";

/// The device classes of a sensor, with their units.
const SENSOR_UNITS: &[(&str, &str)] = &[
    ("date enum timestamp uptime aqi ph", ""),
    ("absolute_humidity", "g/m³,mg/m³"),
    ("apparent_power", "VA,kVA,mVA"),
    ("area", "ac,cm²,ft²,ha,in²,km²,mi²,mm²,m²,yd²"),
    ("atmospheric_pressure pressure", "Pa,atm,bar,cbar,hPa,inHg,inH₂O,kPa,mPa,mbar,mmHg,psi"),
    ("battery humidity moisture power_factor", "%"),
    ("blood_glucose_concentration", "mg/dL,mmol/L"),
    ("carbon_monoxide", "mg/m³,ppb,ppm,μg/m³"),
    ("carbon_dioxide", "ppm"),
    ("conductivity", "S/cm,mS/cm,μS/cm"),
    ("current", "A,mA,μA"),
    ("data_rate", "B/s,GB/s,Gbit/s,GiB/s,KiB/s,MB/s,Mbit/s,MiB/s,bit/s,kB/s,kbit/s"),
    ("data_size", "B,EB,EiB,GB,Gbit,GiB,KiB,MB,Mbit,MiB,PB,PiB,TB,TiB,YB,YiB,ZB,ZiB,bit,kB,kbit"),
    ("distance", "cm,ft,in,km,m,mi,mm,nmi,yd"),
    ("duration", "d,h,min,ms,s,μs"),
    ("energy energy_storage", "GJ,GWh,Gcal,J,MJ,MWh,Mcal,TWh,Wh,cal,kJ,kWh,kcal,mWh,thm"),
    ("energy_distance", "Wh/km,kWh/100km,km/kWh,mi/kWh"),
    ("frequency", "GHz,Hz,MHz,kHz,mHz"),
    ("gas", "CCF,L,MCF,ft³,m³"),
    ("illuminance", "lx"),
    ("irradiance", "BTU/(h⋅ft²),W/m²"),
    ("nitrogen_dioxide ozone", "ppb,ppm,μg/m³"),
    ("nitrogen_monoxide sulphur_dioxide", "ppb,μg/m³"),
    ("nitrous_oxide pm1 pm10 pm25 pm4", "μg/m³"),
    ("power", "GW,MW,TW,W,kW,mW"),
    ("precipitation", "cm,in,mm"),
    ("precipitation_intensity", "in/d,in/h,mm/d,mm/h"),
    ("radon", "Bq/m³,pCi/L"),
    ("reactive_energy", "kvarh,varh"),
    ("reactive_power", "kvar,mvar,var"),
    ("signal_strength", "dB,dBm"),
    ("sound_pressure", "dB,dBA"),
    ("speed", "Beaufort,ft/s,in/d,in/h,in/s,km/h,kn,m/min,m/s,mm/d,mm/h,mm/s,mph"),
    ("temperature temperature_delta", "K,°C,°F"),
    ("volatile_organic_compounds", "mg/m³,μg/m³"),
    ("volatile_organic_compounds_parts", "ppb,ppm"),
    ("voltage", "MV,V,kV,mV,μV"),
    ("volume volume_storage", "CCF,L,MCF,fl. oz.,ft³,gal,mL,m³"),
    ("volume_flow_rate", "L/h,L/min,L/s,ft³/min,gal/d,gal/h,gal/min,mL/s,m³/h,m³/min,m³/s"),
    ("water", "CCF,L,MCF,ft³,gal,m³"),
    ("weight", "g,kg,lb,mg,oz,st,μg"),
    ("wind_direction", "°"),
    ("wind_speed", "Beaufort,ft/s,in/s,km/h,kn,m/min,m/s,mm/s,mph"),
];
